package hyperloglog

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"redoubt/internal/cluster/gate"
)

// TestUnion compares a union of sparse and dense inputs with one that is computed register by register.
func TestUnion(t *testing.T) {
	const sparseMax = 300
	r := rand.New(rand.NewPCG(1, 2))
	for round := range 60 {
		var union Union
		var registers [Registers]uint8
		var input []byte
		dense := false
		for range 3 {
			input = New()
			for range r.IntN(1 << (round % 16)) {
				register, run := r.IntN(Registers), uint8(1+r.IntN(63>>(round%3)))
				input, _, _ = Add(input, register, run, sparseMax)
				registers[register] = max(registers[register], run)
			}
			dense = dense || IsDense(input)
			if err := union.Merge(input); err != nil {
				t.Fatal(err)
			}
		}
		want := bytes.Clone(input)
		if dense {
			want, _ = ToDense(want)
		}
		var histogram [64]int
		for register, run := range registers {
			histogram[run]++
			want, _, _ = Add(want, register, run, sparseMax)
		}
		if got, err := union.Raise(input, sparseMax); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("round %d: the bytes differ, error %v", round, err)
		}
		if got, want := union.Count(gate.Next), Estimate(&histogram, gate.Next); got != want {
			t.Fatalf("round %d: the count is %d, want %d", round, got, want)
		}
	}
}
