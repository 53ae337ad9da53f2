package command

import (
	"bytes"
	"encoding/json"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// Limits on one page of a slot scan: keys visited, bytes read and bytes of key names returned.
const (
	shardScanKeys      = 1 << 16
	shardScanReadBytes = 32 << 20
	shardScanNameBytes = 256 << 10
)

// cmdShardScan implements shard.ScanCommand. It returns the shard's memory usage and one page of per-slot statistics.
func cmdShardScan(tx *fsm.Txn, args [][]byte) resp.Reply {
	var q shard.Query
	if json.Unmarshal(args[1], &q) != nil || q.Range != nil && !q.Range.Valid() {
		return errSyntax
	}
	page := shard.Page{Served: slots.All.Set()}
	var placement *slots.Placement
	switch record, err := shard.Decode(tx.Ownership()); {
	case err != nil:
		return shard.Reply(err)
	case record == nil:
	case record.Suspended:
		return fsm.ErrSuspended
	default:
		page.Served = record.Owned
		placement = record.Map.Placement
	}
	defer tx.Use(tx.Use(placement.Database()))
	page.Usage = usageOf(tx)
	if q.Range != nil && page.Served.Next(int(q.Range.First)) <= int(q.Range.Last) {
		countSlots(tx, placement, q, &page)
	}
	body, _ := json.Marshal(page) // cannot fail: a Page has only plain fields
	return resp.NewBulk(body)
}

func usageOf(tx *fsm.Txn) shard.Usage {
	free, lasting := tx.Room()
	return shard.Usage{
		Bytes:    tx.DataBytes() - tx.Hidden().Bytes,
		Lasting:  lasting,
		Free:     min(free, shard.Unlimited),
		Evicts:   tx.HasRoomFor(shard.Unlimited, true),
		Volatile: !tx.HasRoomFor(shard.Unlimited, false),
	}
}

// countSlots fills a page with the next keys of a query.
func countSlots(tx *fsm.Txn, placement *slots.Placement, q shard.Query, page *shard.Page) {
	read, named := 0, 0
	from := max(q.Cursor, CursorOfSlot(int(q.Range.First)))
	page.Next = tx.ScanSome(from, shardScanKeys, func(key []byte, row *fsm.Row) bool {
		slot := fsm.Slot(key)
		if slot > q.Range.Last {
			return false
		}
		read += len(key) + len(row.Value)
		if !placement.Spreads(placement.Database(), key) {
			return read < shardScanReadBytes
		}
		if n := len(page.Sizes); n == 0 || page.Sizes[n-1].Slot != slot {
			page.Sizes = append(page.Sizes, shard.SlotSize{Slot: slot})
		}
		size := &page.Sizes[len(page.Sizes)-1]
		size.Keys++
		size.Bytes += tx.DataSize(key, row)
		if int64(len(page.Names)) < q.Names {
			page.Names = append(page.Names, bytes.Clone(key))
			named += len(key)
		}
		return read < shardScanReadBytes && named < shardScanNameBytes &&
			(q.Names == 0 || int64(len(page.Names)) < q.Names)
	})
	if SlotOfCursor(page.Next) > int(q.Range.Last) {
		page.Next = 0
	}
}
