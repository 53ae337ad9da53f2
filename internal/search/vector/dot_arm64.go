package vector

// dot is plainDot for a positive multiple of lanes.
func dot(probe []int16, code []byte) int32 { return dotNEON(&probe[0], &code[0], len(probe)) }

// dotNEON is in dot_arm64.s.
//
//go:noescape
func dotNEON(probe *int16, code *byte, n int) int32
