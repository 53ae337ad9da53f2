//go:build !linux && !darwin

package objectstore

func spaceOf(dir string) (Space, error) { return bytesOf(dir) }
