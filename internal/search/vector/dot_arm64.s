#include "textflag.h"

// Go's assembler lacks the signed widening instructions. The arguments are numbers of registers.
#define SXTL(n, d) WORD $(0x0f08a400 | n<<5 | d)
#define SXTL2(n, d) WORD $(0x4f08a400 | n<<5 | d)
#define SMLAL(m, n, d) WORD $(0x0e608000 | m<<16 | n<<5 | d)
#define SMLAL2(m, n, d) WORD $(0x4e608000 | m<<16 | n<<5 | d)

// func dotNEON(probe *int16, code *byte, n int) int32
TEXT ·dotNEON(SB), NOSPLIT, $0-28
	MOVD probe+0(FP), R0
	MOVD code+8(FP), R1
	MOVD n+16(FP), R2
	VEOR V0.B16, V0.B16, V0.B16
	VEOR V1.B16, V1.B16, V1.B16
	VEOR V2.B16, V2.B16, V2.B16
	VEOR V3.B16, V3.B16, V3.B16

loop:
	VLD1.P 32(R0), [V4.H8, V5.H8]
	VLD1.P 16(R1), [V6.B16]
	SXTL2(6, 7)
	SXTL(6, 6)
	SMLAL(4, 6, 0)
	SMLAL2(4, 6, 1)
	SMLAL(5, 7, 2)
	SMLAL2(5, 7, 3)
	SUBS   $16, R2
	BGT    loop

	VADD  V1.S4, V0.S4, V0.S4
	VADD  V3.S4, V2.S4, V2.S4
	VADD  V2.S4, V0.S4, V0.S4
	VADDV V0.S4, V0
	VMOV  V0.S[0], R0
	MOVW  R0, ret+24(FP)
	RET
