package server

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/tidwall/redcon"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/socket/connection"
)

// BenchmarkLoop measures a pipeline over loopback, from request to reply, with an engine that costs almost
// nothing.
func BenchmarkLoop(b *testing.B) {
	value := strings.Repeat("v", 64)
	for _, bench := range []struct{ name, request, reply string }{
		{"ping", request("PING"), "+PONG\r\n"},
		{"get", request("GET", "key:000000000001"), "$64\r\n" + value + "\r\n"},
		{"set", request("SET", "key:000000000001", value), "+OK\r\n"},
	} {
		for _, depth := range []int{1, 32, 1000} {
			b.Run(fmt.Sprintf("%s-%d", bench.name, depth), func(b *testing.B) {
				s := startServer(b, Config{})
				conn, err := net.Dial("tcp", s.addr)
				if err != nil {
					b.Fatal(err)
				}
				defer conn.Close()
				s.engine.dbs[0]["key:000000000001"] = []byte(value)
				out := []byte(strings.Repeat(bench.request, depth))
				in := make([]byte, len(bench.reply)*depth)
				b.ReportAllocs()
				for b.Loop() {
					if _, err := conn.Write(out); err != nil {
						b.Fatal(err)
					}
					if _, err := io.ReadFull(conn, in); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*depth), "ns/command")
			})
		}
	}
}

// pipelines are the inputs of the benchmarks.
var pipelines = []struct{ name, request string }{
	{"get", request("GET", "key:000000000001")},
	{"set", request("SET", "key:000000000001", strings.Repeat("v", 64))},
}

func testLimits() *connection.Limits {
	l := &connection.Limits{Budget: newResources(&Config{}, nil, zap.NewNop()).Limits.Budget}
	l.BulkMax.Store(1 << 20)
	return l
}

// instantEngine replies at once.
type instantEngine struct {
	*fakeEngine
	value resp.Reply
}

func (e instantEngine) Do(req *fsm.Request) error {
	for i := range req.Calls {
		if req.Calls[i].Read {
			req.Replies = append(req.Replies, e.value)
		} else {
			req.Replies = append(req.Replies, resp.OK)
		}
	}
	return nil
}

// dispatch returns a function that executes parsed commands of this kind, up to the bytes of their replies,
// with an engine that costs nothing.
func dispatch(t testing.TB, raw string, depth int) func() {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	s := New(Config{}, table, instantEngine{newFakeEngine(), resp.NewBulk(make([]byte, 64))})
	commands, err := redcon.NewReader(strings.NewReader(strings.Repeat(raw, depth))).ReadCommands()
	if err != nil || len(commands) != depth {
		t.Fatal(len(commands), err)
	}
	s.state.hasStarted()
	session := s.newSession(connection.New(nil, testLimits(), &metric.Values{}), 1)
	session.acquirePipeline()
	s.recorder.SlowLog.SetThreshold(-1) // off: it would need the address of a connection
	s.recorder.UpdateThreshold()
	return func() {
		for rest := commands; len(rest) > 0; {
			rest = rest[session.dispatch(rest):]
		}
		session.Out.Sent(false)
	}
}

// BenchmarkDispatch measures a session without parser, engine and socket. An operation is a pipeline of 32
// commands.
func BenchmarkDispatch(b *testing.B) {
	for _, bench := range pipelines {
		b.Run(bench.name, func(b *testing.B) {
			run := dispatch(b, bench.request, 32)
			b.ReportAllocs()
			for b.Loop() {
				run()
			}
		})
	}
}

func TestDispatchDoesNotAllocate(t *testing.T) {
	for _, test := range pipelines {
		if n := testing.AllocsPerRun(100, dispatch(t, test.request, 32)); n != 0 {
			t.Errorf("%s: %v allocations a pipeline", test.name, n)
		}
	}
}
