package vector

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestVectorInstructionsAgreeWithPlainCode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for n := lanes; n <= 1024; n += lanes {
		probe, code := make([]int16, n), make([]byte, n)
		for i := range n {
			probe[i], code[i] = int16(random.Uint32()), byte(random.Uint32())
		}
		if got, want := dot(probe, code), plainDot(probe, code); got != want {
			t.Fatalf("%d elements: got %d, want %d", n, got, want)
		}
	}
}

// randomVector returns a prepared vector. Some have extreme sizes, one large element, or all elements at the limit of a
// code.
func randomVector(random *rand.Rand, s Space) []float64 {
	scale := []float64{1, 1, 1, 0, 1e-11, 1e-30, 1e11, 1e30}[random.IntN(8)]
	v, shape := make([]float64, s.Dimensions), random.IntN(4)
	for i := range v {
		v[i] = float64(random.IntN(1<<20)-1<<19) / (1 << 19)
		if shape == 0 {
			v[i] = 1
		}
		if shape == 1 && i == 0 {
			v[i] *= 1000
		}
		v[i], _ = s.Type.Round(v[i] * scale)
	}
	return s.Prepare(v)
}

// TestBounds also pins the digits of all results, which make arm compares on another CPU.
func TestBounds(t *testing.T) {
	random, sum := rand.New(rand.NewPCG(1, 1)), sha256.New()
	for i := range 6000 {
		s := Space{
			[]Type{Float32, Float64, Float16, BFloat16}[i%4], []int{1, 3, 17, 100, 768}[i%5],
			[]Metric{L2, IP, Cosine}[i%3],
		}
		if i%1000 == 0 {
			s.Dimensions = DimensionsMax
		}
		a, b := randomVector(random, s), randomVector(random, s)
		if i%7 == 0 {
			b = a
		}
		c := Coder{Space: s}
		code := c.AppendCode(nil, b)
		low, high := c.NewProbe(a).Bounds(code)
		distance := s.Distance(a, b)
		if unbounded := math.IsInf(low, -1) &&
			math.IsInf(high, 1); !unbounded && !(low <= distance && distance <= high) || len(code) != s.CodeBytes() {
			t.Fatalf("%+v: %v is not within %v and %v", s, distance, low, high)
		}
		fmt.Fprintln(sum, code, low, high, distance)
	}
	if got, want := fmt.Sprintf("%.8x", sum.Sum(nil)), "9e801ed0cdb4f8a9"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
}

func TestBoundsAreNarrow(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 1)), Coder{Space: Space{Float32, 768, Cosine}}
	a, b := make([]float64, s.Dimensions), make([]float64, s.Dimensions)
	for i := range a {
		a[i], b[i] = random.NormFloat64(), random.NormFloat64()
	}
	if low, high := s.NewProbe(s.Prepare(a)).Bounds(s.AppendCode(nil, s.Prepare(b))); high-low > 0.02 {
		t.Errorf("the bounds are %v and %v", low, high)
	}
}

func TestDecode(t *testing.T) {
	for typ, blob := range map[Type]string{
		Float32: "\x00\x00\x80\x3f\x00\x00\x00\xc0",
		Float64: "\x00\x00\x00\x00\x00\x00\xf0\x3f\x00\x00\x00\x00\x00\x00\x00\xc0",
		Float16: "\x00\x3c\x00\xc0", BFloat16: "\x80\x3f\x00\xc0", Int8: "\x01\xfe",
	} {
		if got := typ.Decode([]byte(blob)); !slices.Equal(got, []float64{1, -2}) {
			t.Errorf("%s: %v", typ, got)
		}
	}
}

func BenchmarkBounds(b *testing.B) {
	s := Coder{Space: Space{Float32, 768, Cosine}}
	v := s.Prepare(slices.Repeat([]float64{1, 2}, s.Dimensions/2))
	p, codes := s.NewProbe(v), slices.Repeat(s.AppendCode(nil, v), 100_000)
	for at := 0; b.Loop(); at = (at + s.CodeBytes()) % len(codes) {
		p.Bounds(codes[at:])
	}
}
