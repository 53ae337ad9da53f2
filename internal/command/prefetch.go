package command

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/datatype/registry"
)

// elementArgs locates the arguments of a call that name elements. The zero value means that there are none.
type elementArgs struct {
	first int // the index of the first one; a negative index counts from the end of the call
	step  int // the distance to the next one, or 0 if there is only one
}

// prefetchesMax bounds the memory for the lookups of one call. The cache would not hold the rows of many more.
const prefetchesMax = 1 << 16

// Prefetches returns functions that read what a call will need from disk into the cache. It is the Prefetcher
// of fsm.Options. For commands that only read whole collections, it covers only the rows of the keys.
func (t *Table) Prefetches(args [][]byte) (reads []fsm.Prefetch) {
	spec := t.Find(args)
	if spec == nil || spec.CheckArity(args).IsError() {
		return nil
	}
	if spec.Elements.first != 0 {
		return prefetchElements(args, spec.Elements.first, spec.Elements.step)
	}
	keys := spec.CallKeys(args)
	for _, k := range keys[:min(len(keys), prefetchesMax)] {
		switch key := args[k.Index]; {
		case k.Flags&NotKey != 0:
		case k.Flags&(KeyOW|KeyRM) != 0 && k.Flags&KeyInsert == 0, spec.Name == "EVICT":
			reads = append(reads, func(tx *fsm.Txn) { tx.PrefetchReplaced(key) })
		case k.Flags&KeyRO != 0 && (k.Flags&KeyAccess == 0 || spec.Category == CategoryGeneric): // as in STRLEN or TTL
			reads = append(reads, func(tx *fsm.Txn) { tx.Peek(key) })
		case k.Flags&KeyRW != 0 && spec.Category != CategoryScripting:
			reads = append(reads, func(tx *fsm.Txn) { prefetchWhole(tx, key) })
		default:
			reads = append(reads, func(tx *fsm.Txn) { tx.LookupLazy(key) })
		}
	}
	if spec.BuildsLargeValue && spec.MayWrite(args) && len(keys) <= sourcesMax {
		sources := slices.Collect(spec.SourceKeys(args))
		reads = append(reads, func(tx *fsm.Txn) { prefetchSources(tx, spec, args, sources) })
	}
	return reads
}

// sourcesMax bounds the keys of prefetchSources, which holds the read lock while they are cached.
const sourcesMax = 1024

// prefetchSources reads the values from which a call builds another, unless they are large or it needs only a small
// part of them.
func prefetchSources(tx *fsm.Txn, spec *Spec, args, sources [][]byte) {
	var size int64
	for _, key := range sources {
		if row := tx.Peek(key); row != nil {
			size += row.PageBytes() + int64(row.ValueSize())
		}
	}
	if size >= DraftBytes || spec.BytesNeeded != nil && spec.BytesNeeded(tx, args) < size/2 {
		return
	}
	for _, key := range sources {
		tx.PrefetchPages(prefetchWhole(tx, key))
	}
}

func prefetchElements(args [][]byte, at, step int) (reads []fsm.Prefetch) {
	if at < 0 {
		at += len(args)
	}
	for ; at > 1 && at < len(args) && len(reads) < prefetchesMax; at += step {
		key, name := args[1], args[at]
		reads = append(reads, func(tx *fsm.Txn) { prefetchElement(tx, key, name) })
		if score, _, ok := strtod(args[at-1]); ok { // a sorted set will store the element at this score
			reads = append(reads, func(tx *fsm.Txn) {
				prefetchScore(tx, key, fsm.ScoredMember{Member: name, Score: score})
			})
		}
		if step == 0 {
			break
		}
	}
	return reads
}

// prefetchWhole reads a row that is about to be changed or copied. A string that is too large for the cache at least
// reaches the page cache.
func prefetchWhole(tx *fsm.Txn, key []byte) *fsm.Row {
	row := tx.LookupLazy(key)
	if row != nil && row.IsInParts() {
		s := tx.LongString(key, row)
		s.Each(0, s.Len(), func([]byte) bool { return true })
	}
	return row
}

// poppedAhead is the number of members that are prefetched when pops keep finding their sorted set cold.
const poppedAhead = 32

// prefetchPops returns the lookups for the next pops from a sorted set that has so many members left. Neighbours by
// score are on unrelated pages of the member tree, so each pop would wait for the disk in turn.
func prefetchPops(key []byte, left int64, highest bool) (reads []fsm.Prefetch) {
	for i := range min(left, poppedAhead) {
		reads = append(reads, func(tx *fsm.Txn) {
			row := tx.Peek(key)
			if !row.InPages() || row.Kind != fsm.ZSet {
				return
			}
			z := tx.ZSet(key, row)
			next := max(z.Len()-left, 0) + i // the latest pops are not published yet
			eachAtEnd(z, highest, min(next, z.Len()), min(next+1, z.Len()), func(m fsm.ScoredMember) bool {
				z.Score(m.Member)
				return true
			})
		})
	}
	return reads
}

// prefetchElement reads the page that has an element.
func prefetchElement(tx *fsm.Txn, key, name []byte) {
	if row := tx.Peek(key); row.InPages() && registry.Of(row.Kind).Prefetch != nil {
		registry.Of(row.Kind).Prefetch(fsm.StoreOf(tx), key, row, name)
	}
}

// prefetchScore reads the page of a sorted set that has the members around a score.
func prefetchScore(tx *fsm.Txn, key []byte, to fsm.ScoredMember) {
	if row := tx.Peek(key); row.InPages() && row.Kind == fsm.ZSet {
		tx.ZSet(key, row).CountBefore(to)
	}
}
