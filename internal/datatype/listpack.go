package datatype

// Lists and streams are not stored as listpacks, but Redis's listpack size is visible to clients: it determines a
// list's reported encoding and the blocks that XTRIM deletes. These functions compute that size.

// ListpackOverhead is the size of an empty listpack.
const ListpackOverhead = 7

// ListpackBytes returns the size of an element in a listpack.
func ListpackBytes(value []byte) uint64 {
	size := uint64(len(value))
	if n, ok := ParseInt(value); ok {
		return ListpackInt(n)
	}
	switch {
	case size < 1<<6:
		size++
	case size < 1<<12:
		size += 2
	default:
		size += 5
	}
	switch { // the length is repeated at the end, for reading backwards
	case size < 1<<7:
		return size + 1
	case size < 1<<14-1:
		return size + 2
	case size < 1<<21-1:
		return size + 3
	case size < 1<<28-1:
		return size + 4
	}
	return size + 5
}

// ListpackInt returns the size of an integer in a listpack.
func ListpackInt(n int64) uint64 {
	switch {
	case n >= 0 && n < 1<<7:
		return 1 + 1
	case n >= -1<<12 && n < 1<<12:
		return 2 + 1
	case n >= -1<<15 && n < 1<<15:
		return 3 + 1
	case n >= -1<<23 && n < 1<<23:
		return 4 + 1
	case n >= -1<<31 && n < 1<<31:
		return 5 + 1
	}
	return 9 + 1
}
