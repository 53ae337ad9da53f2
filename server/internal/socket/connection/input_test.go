package connection

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/metric"
)

// scriptConn is a connection that delivers its input in pieces of given sizes and records what is written to it.
type scriptConn struct {
	net.Conn
	input   []byte
	sizes   func() int
	written bytes.Buffer
	reads   int
}

func (c *scriptConn) Read(p []byte) (int, error) {
	c.reads++
	if len(c.input) == 0 {
		return 0, io.EOF
	}
	n := copy(p[:min(len(p), c.sizes())], c.input)
	c.input = c.input[n:]
	return n, nil
}

func (c *scriptConn) Write(b []byte) (int, error)    { return c.written.Write(b) }
func (*scriptConn) Close() error                     { return nil }
func (*scriptConn) SetReadDeadline(time.Time) error  { return nil }
func (*scriptConn) SetWriteDeadline(time.Time) error { return nil }

// parsed is the result of parsing a stream: its commands and the protocol error at its end, if any.
type parsed struct {
	commands []string
	invalid  string
}

// parse reads a stream through a Conn and redcon's reader, as the server does.
func parse(t testing.TB, input []byte, sizes func() int, bulkMax int64) parsed {
	t.Helper()
	conn := &scriptConn{input: bytes.Clone(input), sizes: sizes}
	l := &Limits{Budget: NewBudget(BudgetConfig{Size: 1 << 30})}
	l.BulkMax.Store(bulkMax)
	g := New(conn, l, &metric.Values{})
	var p parsed
	g.OnViolation = func(text string) { p.invalid = text }
	reader := redcon.NewReader(g)
	for delivered := 0; ; {
		commands, err := reader.ReadCommands()
		for _, c := range commands {
			delivered++
			if long := g.In.TakeLong(c.Raw); long != nil {
				for long[0] == '*' { // all requests of a run but the last
					_, args, _, rest, _ := redcon.ReadNextCommand(long, nil)
					if len(rest) == 0 {
						break
					}
					p.commands = append(p.commands, fmt.Sprintf("%q", args))
					long = rest
				}
				if long[0] != '*' {
					c = redcon.Command{Args: [][]byte{long}}
				} else if c, err = redcon.Parse(long); err != nil {
					t.Fatal("redcon rejects a long request:", err)
				}
			}
			if c.Args == nil {
				t.Fatal("a command without a name")
			}
			p.commands = append(p.commands, fmt.Sprintf("%q", c.Args))
		}
		if delivered > g.In.requests {
			t.Fatalf("redcon has %d commands, the connection has handed on %d", delivered, g.In.requests)
		}
		if err == nil {
			continue
		}
		if strings.HasPrefix(err.Error(), "Protocol error") {
			t.Fatal("the connection passed on input that redcon rejects:", err)
		}
		if delivered != g.In.requests {
			t.Fatalf("redcon has %d commands, the connection has handed on %d", delivered, g.In.requests)
		}
		g.In.release()
		return p
	}
}

func atOnce() int { return 1 << 30 }

// randomly returns random piece sizes of all orders of magnitude.
func randomly(seed uint64) func() int {
	r := rand.New(rand.NewPCG(seed, 1))
	return func() int { return 1 + r.IntN(1<<r.IntN(18)) }
}

const testBulkMax = 1 << 20

var (
	big  = strings.Repeat("x", 200_000)
	wide = append([]string{"MSET"}, slices.Repeat([]string{"word"}, 100_000)...)
)

// inputCases lists streams with the commands in them and the protocol error at their end.
var inputCases = []struct {
	name, input string
	want        [][]string
	invalid     string
}{
	{"one", request("PING"), [][]string{{"PING"}}, ""},
	{"two", request("PING") + request("GET", "a"), [][]string{{"PING"}, {"GET", "a"}}, ""},
	{"binary", request("SET", "a\r\n\x00", "*1\r\n$4\r\nPING\r\n"),
		[][]string{{"SET", "a\r\n\x00", "*1\r\n$4\r\nPING\r\n"}}, ""},
	{"empty words", request("", ""), [][]string{{"", ""}}, ""},
	{"empty requests", "*0\r\n*-1\r\n*-9223372036854775808\r\n\r\n\n   \r\n" + request("PING") +
		"*0\r\n", [][]string{{"PING"}}, ""},
	{"inline", "PING\r\nset  a\tb\nGET a\n", [][]string{{"PING"}, {"set", "a", "b"}, {"GET", "a"}}, ""},
	{"inline quotes", `set "a b\x41\n\"" 'it\'s\n' p"q r"` + "\n" + `""` + "\n",
		[][]string{{"set", "a bA\n\"", `it's\n`, "pq r"}, {""}}, ""},
	{"inline mixed", "PING\n" + request("GET", "a") + "PING\n", [][]string{{"PING"}, {"GET", "a"}, {"PING"}}, ""},
	{"inline with zero", "a\x00b c\n", [][]string{{"a\x00b", "c"}}, ""},
	{"terminators", "*1\rX$4\rYPINGab*1\r\n$1\r\nxyz", [][]string{{"PING"}, {"x"}}, ""},
	{"big", request("SET", "k", big) + request("PING"), [][]string{{"SET", "k", big}, {"PING"}}, ""},
	{"big twice", request("SET", "k", big) + request("SET", big, big),
		[][]string{{"SET", "k", big}, {"SET", big, big}}, ""},
	{"wide", request(wide...) + request("PING"), [][]string{wide, {"PING"}}, ""},
	{"unfinished", request("PING") + "*2\r\n$3\r\nGET\r\n$1\r\n", [][]string{{"PING"}}, ""},

	{"not a number", request("PING") + "*x\r\n" + request("PING"), [][]string{{"PING"}}, "invalid multibulk length"},
	{"plus", "*+1\r\n", nil, "invalid multibulk length"},
	{"leading zero", "*01\r\n", nil, "invalid multibulk length"},
	{"minus zero", "*-0\r\n", nil, "invalid multibulk length"},
	{"no number", "*\r\n", nil, "invalid multibulk length"},
	{"too many", "*2147483648\r\n", nil, "invalid multibulk length"},
	{"far too many", "*9223372036854775808\r\n", nil, "invalid multibulk length"},
	{"20 digits", "*00000000000000000001\r\n", nil, "invalid multibulk length"},
	{"bulk too long", "*1\r\n$536870913\r\n", nil, "invalid bulk length"},
	{"bulk of 2^62", "*2\r\n$3\r\nGET\r\n$4611686018427387904\r\n", nil, "invalid bulk length"},
	{"negative bulk", "*1\r\n$-1\r\n", nil, "invalid bulk length"},
	{"no bulk number", "*1\r\n$\r\n", nil, "invalid bulk length"},
	{"no bulk", "*1\r\n+OK\r\n", nil, "expected '$', got '+'"},
	{"no bulk at all", "*1\r\n\r\n", nil, "expected '$', got ' '"},
	{"missing bulk", "*2\r\n$4\r\nPING\r\n" + request("PING"), nil, "expected '$', got '*'"},
	{"long count", "*" + strings.Repeat("1", 70_000), nil, "too big mbulk count string"},
	{"long length", "*1\r\n$" + strings.Repeat("1", 70_000), nil, "too big bulk count string"},
	{"long line", strings.Repeat("a", 70_000), nil, "too big inline request"},
	{"long ended line", strings.Repeat("a", 70_000) + "\n", nil, "too big inline request"},
	{"open quote", request("PING") + "set \"a\n", [][]string{{"PING"}}, "unbalanced quotes in request"},
	{"text after quote", "set \"a\"b\n", nil, "unbalanced quotes in request"},
	{"refused bytes",
		request("PING") + request(append([]string{"MSET"}, slices.Repeat([]string{big}, 12)...)...) + request("PING"),
		[][]string{
			{"PING"}, {"ERR a command may have at most 2097152 bytes (proto-max-bulk-len and 1 MB): send less at once"},
			{"PING"},
		}, ""},
	{"refused argument", request("SET", "k", strings.Repeat("v", testBulkMax+1), "NX") + request("PING"),
		[][]string{
			{"ERR an argument may have at most 1048576 bytes (proto-max-bulk-len), and this one has 1048577"}, {"PING"},
		}, ""},
	{"refused count", request(make([]string, 1<<20+1)...) + "PING\n",
		[][]string{{"ERR a command may have at most 1048576 arguments, and this one has 1048577"}, {"PING"}}, ""},
	{"unfinished refusal", "*3\r\n$1048577\r\nabc", nil, ""},
}

func TestInputCommands(t *testing.T) {
	for _, c := range inputCases {
		t.Run(c.name, func(t *testing.T) {
			seeds := uint64(20)
			if len(c.input) > 10_000 { // each run of a long input has many cuts already
				seeds = 4
			}
			for seed := range seeds {
				sizes := randomly(seed)
				switch seed {
				case 0:
					sizes = atOnce
				case 1:
					if len(c.input) < 300_000 {
						sizes = func() int { return 1 }
					}
				}
				got := parse(t, []byte(c.input), sizes, testBulkMax)
				if got.invalid != c.invalid {
					t.Fatalf("seed %d: violation %q, want %q", seed, got.invalid, c.invalid)
				}
				if len(got.commands) != len(c.want) {
					t.Fatalf("seed %d: %d commands, want %d", seed, len(got.commands), len(c.want))
				}
				for i, want := range c.want {
					if got.commands[i] != fmt.Sprintf("%q", want) {
						t.Fatalf("seed %d: command %d is %.100s", seed, i, got.commands[i])
					}
				}
			}
		})
	}
	many := strings.Repeat(request("SET", "key", "v"), 20_000)
	got := parse(t, []byte(many), atOnce, testBulkMax)
	if len(got.commands) != 20_000 || got.invalid != "" {
		t.Fatalf("a long pipeline gives %d commands and the protocol error %q", len(got.commands), got.invalid)
	}
}

// Redcon parses its buffer again after each Read, so the number of Reads must stay small, even if the packets of a
// long request are tiny.
func TestInputGathersLongRequests(t *testing.T) {
	words := make([]string, 100_000)
	conn := &scriptConn{input: []byte(request(words...)), sizes: func() int { return 7 }}
	l := &Limits{Budget: NewBudget(BudgetConfig{Size: 1 << 30})}
	l.BulkMax.Store(testBulkMax)
	input := New(conn, l, &metric.Values{})
	counter := &countingReader{r: input}
	commands, err := redcon.NewReader(counter).ReadCommands()
	if err != nil || len(commands) != 1 || counter.reads > 1 {
		t.Fatalf("%d commands after %d reads, %v", len(commands), counter.reads, err)
	}
	long, err := redcon.Parse(input.In.TakeLong(commands[0].Raw))
	if err != nil || len(long.Args) != len(words) {
		t.Fatalf("%d words, %v", len(long.Args), err)
	}
}

type countingReader struct {
	r     io.Reader
	reads int
}

func (c *countingReader) Read(p []byte) (int, error) {
	c.reads++
	return c.r.Read(p)
}

// FuzzInput looks for input that causes a panic, that redcon and the Conn parse differently, or whose meaning
// depends on how it is split into packets.
func FuzzInput(f *testing.F) {
	for _, seed := range []string{"PING\r\n", request("SET", "a", "b"), "*0\r\n*1\r\n$4\r\nPING\r\n",
		"*1\r\n$-1\r\n", "*2\r\n$3\r\nGET\r\n$5\r\nab", "set \"a\\x41\" 'b'\n", "*1\rX$1\rYabc*1",
		"*-1\r\n\n\n" + request("GET", "a") + "x\n", request("SET", strings.Repeat("v", 40_000)),
		strings.Repeat("a", 66_000), request("GET", "a") + strings.Repeat(" ", 5000)} {
		f.Add([]byte(seed), uint64(1))
	}
	f.Fuzz(func(t *testing.T, input []byte, seed uint64) {
		whole := parse(t, input, atOnce, testBulkMax)
		parts := parse(t, input, randomly(seed), testBulkMax)
		if whole.invalid != parts.invalid || !slices.Equal(whole.commands, parts.commands) {
			t.Fatalf("at once: %q %q\nin parts: %q %q", whole.commands, whole.invalid,
				parts.commands, parts.invalid)
		}
	})
}

func BenchmarkInput(b *testing.B) {
	for _, bench := range []struct{ name, input string }{
		{"get-32", strings.Repeat(request("GET", "key:000000000001"), 32)},
		{"set-32", strings.Repeat(request("SET", "key:000000000001", strings.Repeat("v", 64)), 32)},
		{"get-1000", strings.Repeat(request("GET", "key:000000000001"), 1000)},
	} {
		b.Run(bench.name, func(b *testing.B) {
			l := &Limits{Budget: NewBudget(BudgetConfig{Size: 1 << 30})}
			l.BulkMax.Store(testBulkMax)
			conn := &loopConn{input: []byte(bench.input)}
			g := New(conn, l, &metric.Values{})
			p := make([]byte, parserBuffer)
			commands := strings.Count(bench.input, "*")
			b.ReportAllocs()
			for b.Loop() {
				conn.at = 0
				for done := 0; done < len(bench.input); {
					n, err := g.Read(p)
					if err != nil {
						b.Fatal(err)
					}
					done += n
				}
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*commands), "ns/command")
		})
	}
}

// loopConn delivers its input again whenever at is reset.
type loopConn struct {
	net.Conn
	input []byte
	at    int
}

func (c *loopConn) Read(p []byte) (int, error) {
	n := copy(p, c.input[c.at:])
	c.at += n
	return n, nil
}

// The buffer of redcon's reader must stay small, and that of a long request must not be larger than needed.
func TestInputKeepsLongRequestsFromTheParser(t *testing.T) {
	for _, long := range []string{request("SET", "k", strings.Repeat("v", 1<<20)), // received into its own memory
		request(wide...), strings.Repeat("word ", 13_000) + "\n", // an inline command
		strings.Repeat(request("PING"), 3000) + request("SET", "k", big), // with others before it
	} {
		conn := &scriptConn{input: []byte(long + request("PING")), sizes: atOnce}
		l := &Limits{Budget: NewBudget(BudgetConfig{Size: 1 << 30})}
		l.BulkMax.Store(testBulkMax)
		input := New(conn, l, &metric.Values{})
		lengths := &lengthReader{r: input}
		reader := redcon.NewReader(lengths)
		for {
			if _, err := reader.ReadCommands(); err != nil {
				break
			}
		}
		if lengths.longest > 2*parserBuffer {
			t.Errorf("%.20q: the parser has a buffer of %d bytes", long, lengths.longest)
		}
		if !input.In.HasLong() {
			t.Fatalf("%.20q: nothing was set aside", long)
		}
	}
	l := &Limits{Budget: NewBudget(BudgetConfig{Size: 1 << 30})}
	l.BulkMax.Store(testBulkMax)
	input := New(&scriptConn{input: []byte(request("SET", "k", big)), sizes: atOnce}, l, &metric.Values{})
	if _, err := input.Read(make([]byte, parserBuffer)); err != nil {
		t.Fatal(err)
	}
	if room := cap(input.In.long[0]); room > len(big)+SmallBuffer {
		t.Errorf("a request with %d bytes takes %d", len(big), room)
	}
}

// lengthReader records the capacity of the largest buffer that it reads into.
type lengthReader struct {
	r       io.Reader
	longest int
}

func (l *lengthReader) Read(p []byte) (int, error) {
	l.longest = max(l.longest, cap(p))
	return l.r.Read(p)
}

// BenchmarkParse measures a Conn with redcon's reader. An operation is a pipeline of 32 commands.
func BenchmarkParse(b *testing.B) {
	const depth = 32
	for _, bench := range []struct{ name, request string }{
		{"get", request("GET", "key:000000000001")},
		{"set", request("SET", "key:000000000001", strings.Repeat("v", 64))},
	} {
		b.Run(bench.name, func(b *testing.B) {
			l := &Limits{Budget: NewBudget(BudgetConfig{Size: 1 << 30})}
			l.BulkMax.Store(testBulkMax)
			conn := &loopConn{input: []byte(strings.Repeat(bench.request, depth))}
			reader := redcon.NewReader(New(conn, l, &metric.Values{}))
			b.ReportAllocs()
			for b.Loop() {
				conn.at = 0
				for done := 0; done < depth; {
					commands, err := reader.ReadCommands()
					if err != nil {
						b.Fatal(err)
					}
					done += len(commands)
				}
			}
		})
	}
}
