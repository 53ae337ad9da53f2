//go:build !linux && !darwin

package disk

// CountInodes reports no limit, because this system has no portable way to ask.
func CountInodes(string) Inodes { return Inodes{} }
