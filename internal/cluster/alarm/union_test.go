package alarm

import (
	"slices"
	"strings"
	"testing"
)

func outline(l List) (text string) {
	for _, a := range l {
		text += map[bool]string{false: "; ", true: " > "}[a.Consequence] + a.ID.String()
	}
	return strings.TrimPrefix(text, "; ")
}

func TestUnionPutsCausesFirst(t *testing.T) {
	on := func(name Name, node uint64) Alarm { return New(ID{Name: name, Node: node}, "") }
	blames := on(requestsWaiting, 3)
	blames.Level = Warning
	blames.NamesClient = true
	stale := on(NoLeader, 1)
	stale.Consequence = true
	for want, list := range map[string]List{
		"no-leader, node 1":                        {stale},
		"node-down, node 3 > no-redundancy":        {on(noRedundancy, 0), on("node-down", 3)},
		"peer-refused, node 3 > link-down, node 3": {on("link-down", 3), on("peer-refused", 3)},
		"node-down, node 2 > no-leader, node 1 > requests-waiting, node 1; node-down, node 3; clock-skew, node 1": {
			on(clockSkew, 1), on(requestsWaiting, 1), on(NoLeader, 1), on("node-down", 2), on("node-down", 3),
		},
		"requests-waiting, node 3 > requests-waiting, node 1 > entry-stuck, node 2 > behind, node 1": {
			on("behind", 1), on(entryStuck, 2), on(requestsWaiting, 1), blames,
		},
		"requests-waiting, node 1; requests-waiting, node 3 > script-stuck, node 3": {
			on(requestsWaiting, 3), on(scriptStuck, 3), on(requestsWaiting, 1),
		},
		"disk-stalled, node 2 > no-quorum > requests-waiting, node 1": {
			on(requestsWaiting, 1), on(NoQuorum, 0), on("disk-stalled", 2),
		},
		"requests-waiting, node 1; disk-stalled, node 2": {on("disk-stalled", 2), on(requestsWaiting, 1)},
		"requests-waiting, node 3; disk-stalled, node 3": {on("disk-stalled", 3), blames},
		"no-leader, shard 2, node 1; node-down, node 3": {
			on("node-down", 3), New(ID{Name: NoLeader, Shard: 2, Node: 1}, ""),
		},
	} {
		reversed := slices.Clone(list)
		slices.Reverse(reversed)
		for _, got := range []List{Union(list), Union(reversed, list), Union(Union(list))} {
			if outline(got) != want {
				t.Errorf("got  %s\nwant %s", outline(got), want)
			}
		}
	}
}

// Union ignores a relation whose effect ranks before its cause.
func TestCausesPrecedeTheirEffects(t *testing.T) {
	for i, c := range causes {
		for _, effect := range slices.Concat(c.local, c.anywhere) {
			if rank(Alarm{ID: ID{Name: effect}}).rank < i {
				t.Errorf("%s cannot explain %s", c.name, effect)
			}
		}
	}
}
