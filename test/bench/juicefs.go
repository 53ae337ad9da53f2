package main

import (
	"errors"
	"fmt"
	"strings"

	"redoubt/test/bench/load"
)

// JuiceFS keeps the attributes of inode N in the string iN. If that is a directory, the hash dN maps names to inodes.
const (
	attributeBytes = 71
	lookupScript   = `local inode = redis.call('HGET', KEYS[1], ARGV[1])
return {inode, assert(redis.call('GET', 'i' .. inode))}`
)

// fileOperation is what a file system asks of the server for one system call in directory 1.
type fileOperation struct {
	name     string
	files    int // in the directory at the start
	count    int
	nils     int // among the replies of one operation
	dialogue load.Dialogue
}

// dialogue parses round trips whose calls are separated by semicolons. # is the number of the operation, and @ stands
// for attributes.
func dialogue(roundTrips ...string) (d load.Dialogue) {
	for _, calls := range roundTrips {
		var pipeline []load.Request
		for call := range strings.SplitSeq(strings.ReplaceAll(calls, "@", strings.Repeat("a", attributeBytes)), ";") {
			numbers := uint64(strings.Count(call, "#"))
			operation := func(i uint64) uint64 { return i / numbers }
			pipeline = append(pipeline, load.Call(operation, strings.Fields(call)...))
		}
		d = append(d, pipeline)
	}
	return d
}

const scanDirectory = "HSCAN d1 0 MATCH * COUNT 10000"

func (b *bench) fileOperations() []fileOperation {
	readdir := func(files, count int) fileOperation {
		mget := []byte("MGET")
		for i := range files {
			mget = fmt.Appendf(mget, " i%012d", i)
		}
		name := "readdir of " + whole(files) + " files"
		return fileOperation{name, files, b.count(count, 5), 0, dialogue("GET i1", scanDirectory, string(mget))}
	}
	changes := b.count(300, 5)
	lookup := load.Call(load.Random(rangeElements), "EVAL", lookupScript, "1", "d1", "file#")
	return []fileOperation{
		{"create", 0, changes, 1, dialogue("WATCH i1 d1", "GET i1", "HGET d1 file#",
			"MULTI; SET i# @; SET i1 @; HSET d1 file# #; INCRBY usedSpace 4096; INCR totalInodes; EXEC", "UNWATCH")},
		{"rename", changes, changes, 1, dialogue("WATCH i1 d1", "HGET d1 file#", "HGET d1 new#", "WATCH i#",
			"MGET i1 i1 i#", "MULTI; HDEL d1 file#; SET i# @; HSET d1 new# #; SET i1 @; EXEC", "UNWATCH")},
		{"lookup", rangeElements, b.count(2500, 5), 0, load.Dialogue{{lookup}}},
		readdir(10, 1000),
		readdir(rangeElements, 200),
	}
}

// juiceFS compares the systems under calls that are shaped like those for the metadata of JuiceFS.
func juiceFS(b *bench, t *table) error {
	var events []event
	for _, o := range b.fileOperations() {
		events = append(events, event{
			name: o.name,
			rows: []row{
				rateRow(o.name+": operations a second", mark{}, mark{}),
				costRow(o.name+": CPU µs", mark{}),
			},
			prepare: func(addr string) error { return b.fillDirectory(addr, o.files) },
			run: func(addr string) (load.Result, error) {
				result, err := o.dialogue.Run(b.ctx, addr, o.count)
				if err == nil && result.Nils != o.nils*o.count {
					err = fmt.Errorf("%d replies were nil instead of %d", result.Nils, o.nils*o.count)
				}
				return result, err
			},
		})
	}
	return b.compareEvents(t, []int{1, 3}, b.selected(events), "Calls like those of JuiceFS",
		"One connection, at the leader. CPU times are those of all nodes together.")
}

func (b *bench) fillDirectory(addr string, files int) error {
	attributes := strings.Repeat("a", attributeBytes)
	calls := [][]string{{"SET", "i1", attributes}}
	for i := range files {
		calls = append(calls, numbered([]string{"SET", "i#", attributes}, i))
		calls = append(calls, numbered([]string{"HSET", "d1", "file#", "#"}, i))
	}
	return errors.Join(
		b.prepare(addr, len(calls), func(i int) []string { return calls[i] }),
		expectStrings(addr, 2*files+1, strings.Fields(scanDirectory)...),
	)
}
