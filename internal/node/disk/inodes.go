package disk

// inodeReserveMax is enough for the hard links and the new files of a snapshot, a flush and a compaction.
const inodeReserveMax = 2048

// Inodes counts the inodes of a file system. Total is 0 if the file system has no limit, or does not report one.
type Inodes struct{ Free, Total uint64 }

// Reserve returns the inodes that a node keeps free.
func (i Inodes) Reserve() uint64 { return min(i.Total/4, inodeReserveMax) }
