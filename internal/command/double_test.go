package command

import (
	"math"
	"testing"
)

// NaN stands for texts that are rejected.
func TestParseDouble(t *testing.T) {
	for text, want := range map[string]float64{"1": 1, "-1.5e3": -1500, "+.5": .5, "5.": 5, "0x1p-3": .125, "0X.8": .5,
		"inf": math.Inf(1), "-INFINITY": math.Inf(-1), "1e-400": math.NaN(), "1e400": math.NaN(),
		"0x1p-1075": math.NaN(),
		"5e-324":    5e-324, "0e999999999999": 0, "nan": math.NaN(), "": math.NaN(), " 1": math.NaN(), "1 ": math.NaN(),
		"1\x00": math.NaN(), "1_0": math.NaN(), "0x": math.NaN(), "--1": math.NaN(), "1e": math.NaN()} {
		got, ok := parseDouble([]byte(text))
		if ok == math.IsNaN(want) || ok && got != want {
			t.Errorf("%q is %v %v, want %v", text, got, ok, want)
		}
	}
	if f, ok := parseDouble([]byte("-0")); !ok || !math.Signbit(f) {
		t.Errorf("-0 is %v", f)
	}
}
