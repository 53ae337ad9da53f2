//go:build !amd64 && !arm64

package vector

func dot(probe []int16, code []byte) int32 { return plainDot(probe, code) }
