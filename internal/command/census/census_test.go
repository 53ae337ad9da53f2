package census

import "testing"

// A census comes from the log, so no bytes may make a node panic.
func FuzzDecode(f *testing.F) {
	table := Table{Counts: map[uint64]uint32{Hash(Subscribers, "c"): 2}, Patterns: map[string]uint32{"c*": 1}}
	whole := table.encode(complete, appendText(appendText(nil, Ask(Channels, []byte("c"))), appendText(nil, "c")))
	for i := range len(whole) + 1 {
		f.Add(whole[:i])
	}
	f.Fuzz(func(_ *testing.T, data []byte) {
		Decode(data).Count(PatternSubscribers, []byte("c"))
		Decode(data).Names(Channels, []byte("c"))
	})
}
