package node

import "math"

// Limits on the number of open sstables. Seven gigabytes of data take about a thousand. Beyond the limit, the table
// cache thrashes.
const (
	openTablesMin = 1000
	openTablesMax = 50_000
	// openTablesDivisor gives tables an eighth of the open file limit. Clients need most of the files.
	openTablesDivisor = 8
	// openTablesMinDivisor keeps openTablesMin within a quarter of the open file limit.
	openTablesMinDivisor = 4
	// ownFiles are reserved for logs, listeners and connections between nodes, but no more than a quarter of the
	// limit.
	ownFiles, ownFilesDivisor = 100, 4
)

// openTables returns how many tables may be open under an open file limit. files is 0 if the limit is unknown.
func openTables(files uint64) int {
	if files == 0 {
		return openTablesMin
	}
	return int(min(max(files/openTablesDivisor, min(openTablesMin, files/openTablesMinDivisor)), openTablesMax))
}

// ClientsPossible returns how many client connections the open file limit leaves room for, or 0 if the limit is
// unknown.
func ClientsPossible() int { return clientsPossible(openFilesMax()) }

func clientsPossible(files uint64) int {
	if files == 0 || files > math.MaxInt32 {
		return 0
	}
	return int(files) - openTables(files) - int(min(ownFiles, files/ownFilesDivisor))
}
