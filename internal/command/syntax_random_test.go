package command

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/internal/redis/resp"
)

// randomCall is a call that the syntax of its command allows.
type randomCall struct {
	*rand.Rand
	spec   *Spec
	times  int // everything that may be repeated: counts, keys and their weights have to match
	words  []string
	keys   []string
	tokens []int          // indexes of the words that stand for themselves
	names  map[int]string // of the arguments that other words stand for
}

func newRandomCall(r *rand.Rand, s *Spec, args []Argument) *randomCall {
	c := &randomCall{Rand: r, spec: s, names: map[int]string{}, times: 1 + r.IntN(3), words: strings.Split(s.Name, " ")}
	c.sequence(args)
	return c
}

func (c *randomCall) sequence(all []Argument) {
	for i := range all {
		counted := i > 0 && all[i-1].isCount()
		if !all[i].Optional || counted || c.IntN(2) == 0 {
			c.add(&all[i])
		}
	}
}

func (c *randomCall) add(a *Argument) {
	times := 1
	if a.Multiple {
		times = c.times
	}
	for i := range times {
		if a.Kind == pureToken || a.Token != "" && (i == 0 || a.RepeatsToken) {
			c.tokens = append(c.tokens, len(c.words))
			c.words = append(c.words, a.Token)
		}
		switch a.Kind {
		case pureToken:
		case block:
			c.sequence(a.Members)
		case oneOf:
			c.add(&a.Members[c.IntN(len(a.Members))])
		case keyType:
			key := string(c.spec.Category) + strconv.Itoa(c.IntN(4))
			c.keys = append(c.keys, key)
			c.words = append(c.words, key)
		default:
			c.names[len(c.words)] = a.shown
			c.words = append(c.words, c.value(a))
		}
	}
}

// valuesByName has values for arguments that commands parse. All other strings have the name of the argument.
var valuesByName = map[string]string{
	"arg": "1 b", "encoding": "u8 i5", "end": "+ 5 7", "id": "7-1 8 -", "last-id": "9-1", "lastid": "9-1",
	"max":            "+ 5 (7",
	"max-deleted-id": "1-1", "min": "- 1 (1", "min-idle-time": "0 5", "script": "return{1}", "start": "- 1 0",
	"stop":      "5 -1 +",
	"threshold": "5 6-1", "value": "1 x",
}

func (c *randomCall) value(a *Argument) string {
	switch values := strings.Fields(valuesByName[a.Name]); {
	case a.isCount():
		return strconv.Itoa(c.times)
	case a.Kind == "unix-time":
		return "7000000000"
	case a.Kind != "string":
		return strconv.Itoa(1 + c.IntN(9))
	case len(values) > 0:
		return values[c.IntN(len(values))]
	}
	return a.Name
}

// looseSyntax has the commands whose calls follow more rules than their syntax can say.
var looseSyntax = map[string]string{
	"JSON.GET":       "an unknown word is a path",
	"INCREX":         "PERSIST and ENX exclude each other",
	"MIGRATE":        "KEYS needs an empty key",
	"ONCE":           "it has another command's arguments",
	"RESTORE":        "IDLETIME and FREQ exclude each other",
	"RESTORE-ASKING": "IDLETIME and FREQ exclude each other",
}

// looksFirst has the commands that answer for a missing key without a look at their options, as in Redis.
var looksFirst = []string{"BITCOUNT", "DELEX", "GEORADIUSBYMEMBER", "GEORADIUSBYMEMBER_RO", "SSCAN", "ZSCAN", "HSCAN"}

// TestRandomCallsOfSyntax compares the syntax of each command with what the command accepts.
func TestRandomCallsOfSyntax(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	m := newMachine(t)
	done := 0
	for _, container := range m.table.All() {
		for _, s := range append(pointers(container.Sub), container) {
			if looseSyntax[s.Name] != "" || s.Sub != nil {
				continue
			}
			args, err := s.Arguments()
			if err != nil {
				t.Fatalf("%s: %v", s.Name, err)
			}
			for range 40 {
				c := newRandomCall(r, s, args)
				if !c.checkKeys(m) || s.Run != nil && !c.checkRun(m, &done) {
					break
				}
			}
		}
	}
	if done < 3000 {
		t.Errorf("only %d calls were without an error", done)
	}
}

// checkKeys compares the keys with those that COMMAND GETKEYS finds.
func (c *randomCall) checkKeys(m *machine) bool {
	found := m.table.CommandReply(bytesOf(append([]string{"COMMAND", "GETKEYS"}, c.words...)...))
	if len(c.keys) == 0 && found.IsError() || encoded(found) == encoded(resp.BulkArray(c.keys)) {
		return true
	}
	m.t.Errorf("%s: the keys are %s", c.words, text(found))
	return false
}

// checkRun executes the call, and once more with an unknown word for one that stands for itself.
func (c *randomCall) checkRun(m *machine, done *int) bool {
	reply := m.reply(c.words)
	if reply.Text == errSyntax.Text || strings.Contains(reply.Text, "number of arguments") {
		m.t.Errorf("%s: %s", c.words, reply.Text)
		return false
	}
	if reply.IsError() {
		return true
	}
	*done++
	if len(c.tokens) == 0 || slices.Contains(looksFirst, c.spec.Name) {
		return true
	}
	c.words[c.tokens[c.IntN(len(c.tokens))]] = "nosuch"
	if reply := m.reply(c.words); !reply.IsError() {
		m.t.Errorf("%s is no error, but %s", c.words, text(reply))
		return false
	}
	return true
}

// reply executes a call.
func (m *machine) reply(call []string) resp.Reply {
	m.t.Helper()
	reply, err := m.try(bytesOf(call...))
	if err != nil {
		m.t.Fatalf("%s: %v", call, err)
	}
	return reply
}
