package command

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// sampleValues creates a key K for the commands of each category. Strings serve the other categories.
var sampleValues = map[Category]string{
	CategoryHash:  "HSET K field 1 other 2; HPEXPIRE K 9000000 FIELDS 1 field",
	CategoryList:  "RPUSH K element pivot a b c d e f g h",
	CategorySet:   "SADD K member K a b c d e f g h",
	CategoryZSet:  "ZADD K 1 member 2 K 3 a 4 b 5 c 6 d",
	CategoryGeo:   "GEOADD K 1 1 member 2 2 K",
	CategoryHLL:   "PFADD K K",
	CategoryJSON:  `JSON.SET K $ {"path":[1,2]}`,
	CategoryBloom: "BF.ADD K K",
	CategoryStream: "XADD K 1-1 f v; XADD K 7-1 f v; XADD K 8 f v; XGROUP CREATE K group 0; " +
		"XREADGROUP GROUP group consumer COUNT 2 STREAMS K >",
}

// TestEveryWriteReachesReplicas executes the effects of random calls on a second machine. Each command also runs in the
// style ByElements, as if it had been listed there by mistake: whatever it does not report must be sent in full.
func TestEveryWriteReachesReplicas(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	m, replica := newMachine(t), newMachine(t)
	m.replicateFor("redis-8+modules")
	var changing []string
	for _, container := range m.table.All() {
		for _, s := range append(pointers(container.Sub), container) {
			if s.Run == nil || s.Flags&(Write|Internal) != Write || len(s.Keys) == 0 || s.Name == "ONCE" {
				continue
			}
			args, _ := s.Arguments()
			own := s.effects
			for i := range 24 {
				if i == 12 {
					s.effects = effects{style: replication.ByElements}
				}
				call := newRandomCall(r, s, args).words
				m.storeSamples(s.Category)
				m.feed(replica)
				before := m.values(s.Category)
				m.reply(call)
				names := m.feed(replica)
				after := m.values(s.Category)
				if got := replica.values(s.Category); !maps.Equal(got, after) {
					t.Fatalf("%q in style %d sends %q:\n   node %q\nreplica %q",
						call, s.effects.style, names, after, got)
				}
				if own.style == replication.ByElements && slices.Contains(names, "RESTORE") {
					t.Fatalf("%q sends a whole value", call)
				}
				if !maps.Equal(before, after) {
					changing = append(changing, s.Name)
				}
			}
			s.effects = own
		}
	}
	if n := len(slices.Compact(changing)); n < 100 {
		t.Errorf("only %d commands changed a key", n)
	}
}

// storeSamples resets the four keys that random calls name, and creates three. One of them expires.
func (m *machine) storeSamples(c Category) {
	m.do(fmt.Sprintf("DEL %s0 %[1]s1 %[1]s2 %[1]s3", c))
	for i := range 3 {
		for line := range strings.SplitSeq(sampleValues[c], "; ") {
			if line == "" {
				line = "SET K 1"
			}
			m.do(strings.ReplaceAll(line, " K", fmt.Sprintf(" %s%d", c, i)))
		}
	}
	m.do(fmt.Sprintf("EXPIRE %s0 9000", c))
}

// feed executes the new effects on a replica, and returns the names of the commands.
func (m *machine) feed(replica *machine) (names []string) {
	m.t.Helper()
	in := resp.NewReader(bytes.NewReader(m.observed.stream), 1<<30)
	for call, err := in.Read(); err == nil; call, err = in.Read() {
		var args []string
		for _, word := range call.Elems {
			args = append(args, string(word.Bytes))
		}
		names = append(names, args[0])
		switch args[0] {
		case "MULTI", "EXEC":
		case "SELECT":
			replica.db, _ = strconv.Atoi(args[1])
		default:
			if reply := replica.reply(args); reply.IsError() {
				m.t.Fatalf("%q fails at the replica: %s", args, reply.Text)
			}
		}
	}
	m.observed.stream = nil
	return names
}

// values describes the keys that random calls name, without what replicas do not receive.
func (m *machine) values(c Category) map[string]string {
	defer func(db int) { m.db = db }(m.db)
	m.db = 0
	all := map[string]string{}
	for i := range 4 {
		key := string(c) + strconv.Itoa(i)
		reads := []string{"PEXPIRETIME K", "DUMP K"}
		if m.reply([]string{"TYPE", key}).Text == "stream" {
			reads = []string{"PEXPIRETIME K", "XRANGE K - +", "XINFO GROUPS K", "XPENDING K group"}
		}
		for _, read := range reads {
			all[key] += m.do(strings.Replace(read, " K", " "+key, 1))
		}
	}
	return all
}
