package embedding_test

import (
	"bufio"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt"
	"redoubt/internal/command"
	"redoubt/server"
)

// TestFirstCallsOfACluster calls commands of every version before a new cluster has a leader. They wait for their
// version, as writes do.
func TestFirstCallsOfACluster(t *testing.T) {
	t.Parallel()
	nodes := cluster(t, 3, func(_ uint64, cfg *redoubt.Config) {
		cfg.RequestTimeout = time.Minute
		cfg.Commands = []redoubt.Command{{Name: "NEW", Arity: 1, Added: 1, Flags: redoubt.ReadOnly,
			Func: func(tx *redoubt.Tx, _ [][]byte) redoubt.Reply { return tx.Call("STRLEN", "none") }}}
	})
	n := nodes[0]
	srv := server.New(server.Config{}, n.Table(), n.Engine())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = srv.Serve(ln) }()
	defer srv.Close()
	var calls sync.WaitGroup
	for want, call := range map[string][]any{"0": {"NEW"}, "[-2]": {"HTTL", "h", "FIELDS", 1, "f"},
		"[-2 -2]": {"EVAL", "return redis.call('HTTL', 'h', 'FIELDS', 2, 'f', 'g')", 0}} {
		calls.Go(func() {
			if got := text(n, call...); got != want {
				t.Errorf("%v: %s", call, got)
			}
		})
	}
	for _, call := range []string{"REPLICAOF NO ONE", "CONFIG SET appendfsync everysec"} {
		calls.Go(func() {
			if got := firstReply(ln.Addr().String(), call); got != "+OK\r\n" {
				t.Errorf("%s: %q", call, got)
			}
		})
	}
	for _, spec := range n.Table().All() {
		if spec.Version > 1 && spec.Sub == nil && spec.Run != nil {
			calls.Go(func() {
				args := []any{spec.Name}
				for len(args) < max(spec.Arity, -spec.Arity) {
					args = append(args, 0)
				}
				if got := text(n, args...); strings.HasSuffix(got, command.NotYetText) {
					t.Error(got)
				}
			})
		}
	}
	calls.Wait()
}

// firstReply returns the first line of the reply to an inline call, or the error of the connection.
func firstReply(addr, call string) string {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	for in := bufio.NewReader(conn); ; time.Sleep(5 * time.Millisecond) {
		_, _ = conn.Write([]byte(call + "\r\n")) // the read fails then, too
		line, err := in.ReadString('\n')
		if err != nil {
			return err.Error()
		}
		if !strings.HasPrefix(line, "-LOADING") {
			return line
		}
	}
}
