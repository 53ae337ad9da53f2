// Package exports checks API compatibility with earlier releases. This file is an application written against the first
// release (commit ac8bc2b). It must compile and pass with every later version, so never adapt it to an API change.
package exports

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/metrics"
	"redoubt/server"
	"redoubt/web"
)

const patience = time.Minute

// commands are those that the program adds: one that writes, one that reads, one of the connection.
func commands() []redoubt.Command {
	return []redoubt.Command{
		{Name: "TAKEMAX", Arity: 3, Flags: redoubt.Write | redoubt.DenyOOM, Keys: redoubt.KeyAt(1), Func: takeMax,
			Summary: "Sets a number unless it is higher already."},
		{Name: "TOTAL", Arity: -2, Flags: redoubt.ReadOnly, Keys: redoubt.KeysFrom(1), Func: total},
		{Name: "WHEREAMI", Arity: 1, Flags: redoubt.AtNode | redoubt.Fast},
	}
}

func takeMax(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
	now, err := tx.Call("GET", args[1]).Int()
	if err != nil && !errors.Is(err, redoubt.ErrNil) {
		return redoubt.ReplyOf(err)
	}
	offered, err := redoubt.ReplyOf(args[2]).Int()
	if err != nil {
		return redoubt.Errorf("NOTANUMBER %q", args[2])
	}
	if offered > now {
		now = offered
		tx.Call("SET", args[1], now)
		tx.Call("HSET", "log", "at", tx.Now(), "random", tx.Rand()>>1, "db", tx.DB())
		tx.Notify("raised", string(args[1]))
		tx.Publish("raised", fmt.Sprint(now))
	}
	return redoubt.ReplyOf(now)
}

func total(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
	sum := int64(0)
	for _, key := range args[1:] {
		n, err := tx.Call("GET", key).Int()
		if err != nil && !errors.Is(err, redoubt.ErrNil) {
			return redoubt.ReplyOf(err)
		}
		sum += n
	}
	return redoubt.ReplyOf(map[string]any{"sum": sum, "keys": len(args) - 1})
}

func handlers(n *redoubt.Node, closed chan<- int64) map[string]func(c *server.Client, args [][]byte) redoubt.Reply {
	return map[string]func(c *server.Client, args [][]byte) redoubt.Reply{
		"WHEREAMI": func(c *server.Client, _ [][]byte) redoubt.Reply {
			c.OnClose(func() { closed <- c.ID() })
			return redoubt.ReplyOf([]any{n.Status().NodeID, c.DB()})
		},
	}
}

// program is a cluster of three nodes in one process, with a listener for clients at the first.
type program struct {
	t     *testing.T
	nodes []*redoubt.Node
	addr  string // for Redis clients
	pages string // for HTTP
	gone  chan int64
	told  chan string // by hooks
}

func start(t *testing.T) *program {
	t.Helper()
	p := &program{t: t, gone: make(chan int64, 1), told: make(chan string, 100)}
	cluster, listeners := map[uint64]string{}, map[uint64]net.Listener{}
	for id := uint64(1); id <= 3; id++ {
		listeners[id] = p.listen()
		cluster[id] = listeners[id].Addr().String()
	}
	clients, pages := p.listen(), p.listen()
	for id := uint64(1); id <= 3; id++ {
		cfg := redoubt.Config{
			ID:           id,
			DataDir:      t.TempDir(),
			Cluster:      cluster,
			RaftListener: listeners[id],
			Commands:     commands(),
			CommandSet:   "1",
		}
		if id == 1 {
			cfg.ClientAdvertise = clients.Addr().String()
			cfg.Hooks = redoubt.Hooks{
				Start: func(n *redoubt.Node) { p.told <- fmt.Sprint("start ", n.Status().NodeID) },
				Members: func(_ *redoubt.Node, members []redoubt.Member) {
					p.told <- fmt.Sprint("members ", len(members))
				},
				Stop: func(_ *redoubt.Node, err error) { p.told <- fmt.Sprint("stop ", err) },
			}
		}
		node, err := redoubt.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.check(node.Close()) })
		p.nodes = append(p.nodes, node)
	}
	first := p.nodes[0]
	srv := server.New(server.Config{Listen: clients.Addr().String(), Handlers: handlers(first, p.gone)},
		first.Table(), first.Engine())
	go srv.Serve(clients)
	front := web.New(web.Config{}, srv)
	front.Handle("/metrics", []string{"INFO"}, metrics.Handler(first, srv, zap.NewNop()))
	go front.Serve(pages)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		p.check(errors.Join(front.Shutdown(ctx), srv.Shutdown(ctx)))
	})
	p.addr, p.pages = clients.Addr().String(), "http://"+pages.Addr().String()
	return p
}

func (p *program) listen() net.Listener {
	p.t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		p.t.Fatal(err)
	}
	return ln
}

func (p *program) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Error(err)
	}
}

// equal compares what a value prints.
func (p *program) equal(got any, want string) {
	p.t.Helper()
	if text := fmt.Sprint(got); text != want {
		p.t.Errorf("got %s, want %s", text, want)
	}
}

func TestCalls(t *testing.T) {
	p := start(t)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	a, b := p.nodes[0], p.nodes[2]
	p.equal(a.Do(ctx, "SET", "greeting", "hello"), "OK")
	p.equal(b.Do(ctx, "GET", []byte("greeting")), "hello")
	p.equal(b.Pipeline(ctx, redoubt.Cmd{"INCR", "n"}, redoubt.Cmd{"LPUSH", "n", 1}, redoubt.Cmd{"INCRBY", "n", 2}),
		"[1 (error) WRONGTYPE Operation against a key holding the wrong kind of value 3]")
	p.equal(a.DB(3).Do(ctx, "EXISTS", "n"), "0")

	if _, err := a.Do(ctx, "GET", "nothing").Text(); !errors.Is(err, redoubt.ErrNil) {
		t.Errorf("null is %v", err)
	}
	var answer redoubt.Error
	if err := a.Do(ctx, "HGET", "n", "f").Err(); !errors.As(err, &answer) || answer.Code() != "WRONGTYPE" {
		t.Errorf("the error is %v", err)
	}

	stock, err := a.Watch(ctx, "stock")
	p.check(err)
	replies, err := stock.Atomic(ctx, redoubt.Cmd{"SET", "stock", 5}, redoubt.Cmd{"DECR", "stock"})
	p.check(err)
	p.equal(replies, "[OK 4]")
	if _, err := stock.Atomic(ctx, redoubt.Cmd{"DECR", "stock"}); !errors.Is(err, redoubt.ErrChanged) {
		t.Errorf("a transaction on a key that was written since: %v", err)
	}
}

func TestOwnCommands(t *testing.T) {
	p := start(t)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	a, b := p.nodes[0], p.nodes[1]
	messages, err := b.Subscribe(ctx, "raised")
	p.check(err)
	defer messages.Close()
	p.equal(a.Do(ctx, "TAKEMAX", "best", 7), "7")
	p.equal(b.Do(ctx, "TAKEMAX", "best", 3), "7")
	p.equal(b.Do(ctx, "TAKEMAX", "best", "x"), `(error) NOTANUMBER "x"`)
	p.equal(a.Do(ctx, "EVAL", "return redis.call('TAKEMAX', KEYS[1], 9)", 1, "best"), "9")
	sum, err := a.Do(ctx, "TOTAL", "best", "other").Map()
	p.check(err)
	p.equal(sum, "map[keys:2 sum:9]")
	for _, want := range []string{"7", "9"} {
		select {
		case m := <-messages.Messages():
			p.equal(m.Channel+" "+m.Text, "raised "+want)
		case <-ctx.Done():
			t.Fatal("no message: ", messages.Err())
		}
	}
}

func TestListeners(t *testing.T) {
	p := start(t)
	conn, err := net.Dial("tcp", p.addr)
	if err != nil {
		t.Fatal(err)
	}
	p.check(conn.SetDeadline(time.Now().Add(patience)))
	fmt.Fprint(conn, "SET from client\r\nWHEREAMI\r\n")
	answer := make([]byte, len("+OK\r\n*2\r\n:1\r\n:0\r\n"))
	_, err = io.ReadFull(conn, answer)
	p.check(err)
	p.equal(string(answer), "+OK\r\n*2\r\n:1\r\n:0\r\n")
	p.check(conn.Close())
	select {
	case <-p.gone:
	case <-time.After(patience):
		t.Error("the end of the connection was not told")
	}

	for path, want := range map[string]string{"/metrics": "redoubt_raft_term ", "/db/from": "client"} {
		response, err := http.Get(p.pages + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(response.Body)
		p.check(errors.Join(err, response.Body.Close()))
		if response.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
			t.Errorf("%s: %s without %q: %.300s", path, response.Status, want, body)
		}
	}
}

func TestLeader(t *testing.T) {
	p := start(t)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	done := errors.New("done")
	ended := make(chan error, len(p.nodes))
	for _, n := range p.nodes {
		go func() {
			ended <- n.WhileLeader(ctx, func(ctx context.Context) error {
				if err := n.Do(ctx, "SET", "job:owner", n.Status().NodeID).Err(); err != nil {
					return err
				}
				if fence, err := n.Do(ctx, "VERSION", "job:owner").Int(); err != nil || fence <= 0 {
					return fmt.Errorf("the fence is %d, %w", fence, err)
				}
				return done
			})
		}()
	}
	if err := <-ended; !errors.Is(err, done) {
		t.Errorf("the work of the leader ended with %v", err)
	}
	for _, want := range []string{"start 1", "members 3"} {
		p.equal(<-p.told, want)
	}
	select {
	case <-p.nodes[0].Failed():
		t.Error("the node failed: ", p.nodes[0].Err())
	default:
	}
}
