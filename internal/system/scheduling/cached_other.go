//go:build !linux

package scheduling

func readCached(uintptr, []byte, int64) (filled, known bool) { return false, false }
