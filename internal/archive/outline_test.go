package archive

import (
	"testing"
	"time"
)

func TestHasRemoved(t *testing.T) {
	joined := time.UnixMilli(5000)
	before, after := joined.Add(-time.Second), joined.Add(time.Second)
	for name, test := range map[string]struct {
		roster Roster
		want   bool
	}{
		"removed":                    {Roster{Index: 10, Shards: []uint32{1}, Written: after}, true},
		"listed":                     {Roster{Index: 10, Shards: []uint32{1, 2}, Written: after}, false},
		"added after the roster":     {Roster{Index: 10, Shards: []uint32{1}, Written: before}, false},
		"the log lacks the removal":  {Roster{Index: 11, Shards: []uint32{1}, Written: after}, false},
		"the roster lists no shards": {Roster{Index: 10, Written: after}, false},
	} {
		home := Outline{Roster: test.roster, End: 10}
		if got := home.HasRemoved(2, Outlines{{Line: Line{Created: joined}}}); got != test.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
