package request

import (
	"strings"
	"testing"

	"redoubt/internal/command/census"
)

// crowd has too many channels for any table. Every pattern matches one.
type crowd struct{}

func (crowd) Count(census.Kind, string) int                { return 1 }
func (crowd) Names(_ census.Kind, pattern string) []string { return []string{pattern} }
func (crowd) Table(int) (census.Table, bool)               { return census.Table{}, false }
func (crowd) Hold() func()                                 { return func() {} }

func TestEachScriptGetsItsChannels(t *testing.T) {
	const list = "#redis.call('PUBSUB','CHANNELS',ARGV[1])"
	for _, c := range []struct {
		result                   string
		atomic                   bool
		calls, answered, entries int
	}{
		{list, false, 70, 70, 71},
		{list, true, 70, 64, 65},
		{"#redis.call('PUBSUB','CHANNELS',math.random())", false, 1, 0, 5},
		{"redis.call('PUBLISH','c'..ARGV[1],'m')/2+0.5", false, 70, 70, 5},
	} {
		n := newFakeNode(t, 0)
		n.table.Scripts().Census.SetSource(crowd{})
		req := clientRequest(n, numbered("EVAL redis.call('INCR','n');return("+c.result+") 0 p%d", c.calls)...)
		req.Atomic = c.atomic
		replies, entries := n.must(req)
		answered := strings.Count(replies+" ", ":1 ")
		if answered != c.answered || int(entries) != c.entries {
			t.Errorf("%+v: %d answered in %d entries", c, answered, entries)
		}
	}
}
