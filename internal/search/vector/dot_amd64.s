#include "textflag.h"

// STEP adds the products of 16 elements to the 8 sums in acc.
#define STEP(i, tmp, acc) \
	VPMOVSXBW (16*i)(DI), tmp;      \
	VPMADDWD  (32*i)(SI), tmp, tmp; \
	VPADDD    tmp, acc, acc

// func dotAVX2(probe *int16, code *byte, n int) int32
TEXT ·dotAVX2(SB), NOSPLIT, $0-28
	MOVQ  probe+0(FP), SI
	MOVQ  code+8(FP), DI
	MOVQ  n+16(FP), CX
	VPXOR Y0, Y0, Y0
	VPXOR Y1, Y1, Y1

wide:
	CMPQ CX, $64
	JLT  narrow

	// Codes follow each other in memory, and a scan waits for memory rather than for the arithmetic.
	PREFETCHT0 2048(DI)
	STEP(0, Y2, Y0)
	STEP(1, Y3, Y1)
	STEP(2, Y4, Y0)
	STEP(3, Y5, Y1)
	ADDQ $64, DI
	ADDQ $128, SI
	SUBQ $64, CX
	JMP  wide

narrow:
	TESTQ CX, CX
	JZ    done
	STEP(0, Y2, Y0)
	ADDQ  $16, DI
	ADDQ  $32, SI
	SUBQ  $16, CX
	JMP   narrow

done:
	VPADDD       Y1, Y0, Y0
	VEXTRACTI128 $1, Y0, X1
	VPADDD       X1, X0, X0
	VPSHUFD      $0x4e, X0, X1
	VPADDD       X1, X0, X0
	VPSHUFD      $0xb1, X0, X1
	VPADDD       X1, X0, X0
	VMOVD        X0, AX
	VZEROUPPER
	MOVL         AX, ret+24(FP)
	RET
