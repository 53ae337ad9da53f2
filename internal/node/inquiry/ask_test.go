package inquiry

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command"
	"redoubt/internal/node/join"
	"redoubt/raftnode/transport"
	"redoubt/test/certs"
	"redoubt/test/nodetest"
	"redoubt/wire"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	return ln
}

func newTCP(t *testing.T, protect transport.Protection) *transport.TCP {
	tcp := transport.NewTCP(listen(t), protect)
	t.Cleanup(func() { _ = tcp.Close() })
	return tcp
}

func newDesk(t *testing.T, protect transport.Protection, a Answer) (*Agent, string) {
	tcp := newTCP(t, protect)
	return NewAgent(tcp, protect.Secrets, a), tcp.Addr().String()
}

func secrets(t *testing.T, letter string) *wire.Secrets {
	t.Helper()
	s, err := wire.ParseSecrets(strings.Repeat(letter, 40))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func wantStates(t *testing.T, answers []Answer, want ...State) {
	t.Helper()
	if !slices.EqualFunc(answers, want, func(a Answer, s State) bool { return a.State == s }) {
		t.Fatalf("got %+v, want %v", answers, want)
	}
}

func TestRoundTellsAddressesApart(t *testing.T) {
	t.Parallel()
	d, self := newDesk(t, transport.Protection{}, Answer{State: Empty})
	large := make([]byte, 100<<10)
	_, member := newDesk(t, transport.Protection{}, Answer{State: Member, Membership: large})
	_, newer := newDesk(t, transport.Protection{}, Answer{State: "hibernating"})
	_, liar := newDesk(t, transport.Protection{}, Answer{State: Absent})
	mute := listen(t).Addr().String()
	conn, err := net.Dial("tcp", mute) // its local port is taken, and accepts nothing
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	addrs := []string{mute, self, member, newer, liar, conn.LocalAddr().String(), "no port"}
	answers := d.Ask(t.Context(), Round{Raft: addrs, Limit: nodetest.Patience})
	wantStates(t, answers, Silent, Empty, Member, Unclear, Unclear, Absent, Unclear)
	for i, a := range answers {
		if a.Addr != addrs[i] || a.Self != (a.Addr == self) {
			t.Errorf("%s: %+v", addrs[i], a)
		}
	}
	if len(answers[2].Membership) != len(large) || len(d.Callers()) > 0 {
		t.Errorf("%d bytes of members, callers %v", len(answers[2].Membership), d.Callers())
	}
	wantStates(t,
		d.Ask(t.Context(),
			Round{Clients: []string{mute}, Client: &join.Client{Timeout: time.Hour}, Limit: time.Second}), Silent)
}

func TestOnlyEquallyProtectedNodesUnderstandEachOther(t *testing.T) {
	t.Parallel()
	ca := certs.NewCA(t, "nodes")
	pair := ca.Issue("node", time.Now().Add(time.Hour))
	loaded, err := wire.LoadCerts(wire.Files{Cert: pair.Cert, Key: pair.Key, CA: ca.File}, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	all := []transport.Protection{{}, {Secrets: secrets(t, "a")}, {Secrets: secrets(t, "b")},
		{TLS: transport.TLSRequire, Certs: loaded, Secrets: secrets(t, "a")}}
	for i, asker := range all {
		d, _ := newDesk(t, asker, Answer{State: Empty})
		for j, asked := range all {
			_, addr := newDesk(t, asked, Answer{State: Empty})
			want := Unclear
			if i == j {
				want = Empty
			}
			wantStates(t, d.Ask(t.Context(), Round{Raft: []string{addr}, Limit: nodetest.Patience}), want)
		}
	}
}

func TestRepliesOfClientPorts(t *testing.T) {
	t.Parallel()
	d, _ := newDesk(t, transport.Protection{Secrets: secrets(t, "a")}, Answer{State: Empty})
	ask := func(c join.Client, reply func([]any) string) []Answer {
		c.Timeout = nodetest.Patience
		return d.Ask(t.Context(), Round{
			Clients: []string{nodetest.Serve(t, reply)},
			Client:  &c,
			Limit:   nodetest.Patience,
		})
	}
	waits := "-" + command.NotStarted(command.HiddenReason).Text
	for reply, want := range map[string]State{
		"-NOAUTH Authentication required.": Unclear, "-ERR unknown command": Unclear,
		"$2\r\n{}": Unclear, waits: Unclear, "-LOADING the data": Loading,
	} {
		wantStates(t, ask(join.Client{}, func([]any) string { return reply + "\r\n" }), want)
	}
	withoutUsers := func(words []any) string {
		var args [][]byte
		for _, word := range words {
			args = append(args, []byte(word.(string)))
		}
		if reply, ok := d.Raft(args); ok {
			return string(reply.Append(nil, 2))
		}
		return waits + "\r\n"
	}
	wantStates(t, ask(join.Client{Secrets: secrets(t, "a"), Password: "not set yet"}, withoutUsers), Empty)
	wantStates(t, ask(join.Client{Secrets: secrets(t, "b")}, withoutUsers), Unclear)
	wantStates(t, ask(join.Client{}, withoutUsers), Unclear)
}

func TestNameWithSeveralAddresses(t *testing.T) {
	of := func(clientPort bool, first State) []Answer {
		return withoutAliases([]Answer{{At: "10.0.0.1:1", State: first, ClientPort: clientPort},
			{At: "10.0.0.2:1", State: Unreachable, ClientPort: clientPort},
			{At: "[::1]:1", State: Absent, ClientPort: clientPort}})
	}
	wantStates(t, of(false, Empty), Empty)
	wantStates(t, of(true, Empty), Empty, Unreachable)
	wantStates(t, of(false, Absent), Absent, Unreachable, Absent)
}

func TestFailuresOfTheNetwork(t *testing.T) {
	wantStates(t, []Answer{failure(&net.DNSError{IsNotFound: true}), failure(&net.DNSError{IsTimeout: true}),
		failure(&net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}), failure(io.EOF)}, Absent, Unreachable,
		Unreachable, Silent)
}

func TestRefusalsThatShowData(t *testing.T) {
	for code, want := range map[transport.RefusedCode]State{
		transport.RefusedVersion: Incompatible,
		transport.RefusedCluster: Incompatible,
		transport.RefusedSecret:  Unclear,
	} {
		wantStates(t, []Answer{failure(transport.Refuse(code, 0, "refused"))}, want)
	}
}

// dialler is a member that looks for node 1.
type dialler struct {
	transport.Handler
	unreached, refused atomic.Int32
}

func (*dialler) Hello(to uint64) transport.Hello {
	return transport.Hello{ClusterID: 7, From: 2, To: to, Run: 1, Last: 9, Term: 2}
}
func (m *dialler) Unreached(uint64, string, error)         { m.unreached.Add(1) }
func (m *dialler) Refused(uint64, *transport.RefusedError) { m.refused.Add(1) }

func TestWaitingNodeNotesMembersAndRefusesNone(t *testing.T) {
	t.Parallel()
	d, addr := newDesk(t, transport.Protection{}, Answer{State: Empty})
	var member dialler
	tcp := newTCP(t, transport.Protection{})
	if err := tcp.Start(&member); err != nil {
		t.Fatal(err)
	}
	tcp.SetPeers(map[uint64]string{1: addr})
	nodetest.Eventually(t, "the member has tried twice", func() bool { return member.unreached.Load() >= 2 })
	if _, err := tcp.Ask(1, addr, nodetest.Patience); !errors.Is(err, io.EOF) {
		t.Errorf("the search for an earlier run: %v", err)
	}
	callers := d.Callers()
	if len(callers) != 1 || callers[0].To != 1 || StateOf(callers[0]) != Member || member.refused.Load() > 0 {
		t.Errorf("callers %+v, %d refusals", callers, member.refused.Load())
	}
}

func TestCallersAreBoundedAndForgotten(t *testing.T) {
	var now time.Duration
	d := &Agent{clock: func() time.Duration { return now }}
	for id := range uint64(2 * callersMax) {
		d.noteCaller(transport.Hello{From: id})
	}
	before := len(d.Callers())
	now += callerTTL + 1
	if after := len(d.Callers()); before != callersMax || after != 0 {
		t.Errorf("%d callers, and later %d", before, after)
	}
}
