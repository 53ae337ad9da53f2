package vector

import "golang.org/x/sys/cpu"

// dot is plainDot for a positive multiple of lanes.
func dot(probe []int16, code []byte) int32 {
	if cpu.X86.HasAVX2 {
		return dotAVX2(&probe[0], &code[0], len(probe))
	}
	return plainDot(probe, code)
}

// dotAVX2 is in dot_amd64.s.
//
//go:noescape
func dotAVX2(probe *int16, code *byte, n int) int32
