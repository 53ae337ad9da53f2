package fsm

import (
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Each entry has the same time, adopts a timestamp, and is applied by a machine that was opened anew.
func TestTimestampsSurviveRestartsAndMoves(t *testing.T) {
	o := Options{
		FS:      vfs.NewMem(),
		Dir:     "state",
		Version: gate.RisingTime,
		Exec: func(tx *Txn, args [][]byte) resp.Reply {
			other, _ := strconv.ParseInt(string(args[0]), 10, 64)
			tx.AdoptTimestamp(other)
			return resp.NewInt(tx.Timestamp(0))
		},
	}
	for i, step := range []struct {
		adopted string
		want    int64
	}{{"0", 5_000_122}, {"0", 5_000_124}, {"6000000", 6_000_002}, {"60000000", 6_000_004}} {
		m, err := Open(o)
		if err != nil {
			t.Fatal(err)
		}
		req := &Request{Calls: []Call{{Args: [][]byte{[]byte(step.adopted)}}}}
		err = m.Apply([]Entry{{Position: Position{Index: uint64(i + 1), Term: 1}, Time: 9000, Ahead: 4000, Seed: 77_120,
			Batches: []Batch{{Payload: AppendRequest(nil, req), Local: req}}}})
		if err != nil || req.Replies[0].Int != step.want {
			t.Errorf("entry %d: %v, %v, want %d", i+1, req.Replies, err, step.want)
		}
		err = m.Close()
		if err != nil {
			t.Fatal(err)
		}
	}
}
