package redoubt_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/metrics"
	"redoubt/server"
	"redoubt/web"
	"redoubt/wire"
)

// must exits if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

// temporary returns a throwaway data directory. A real application uses a persistent one.
func temporary() string { return must(os.MkdirTemp("", "redoubt-example")) }

// Open an embedded node and run commands on it.
func Example() {
	dir := temporary()
	defer os.RemoveAll(dir)
	node, err := redoubt.Open(redoubt.Config{DataDir: dir})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	ctx := context.Background()

	if err := node.Do(ctx, "HSET", "user:1", "name", "Ada", "born", 1815).Err(); err != nil {
		log.Fatal(err)
	}
	born, err := node.Do(ctx, "HGET", "user:1", "born").Int()
	fmt.Println(born, err)
	user, err := node.Do(ctx, "HGETALL", "user:1").Map()
	fmt.Println(user["name"], err)
	_, err = node.Do(ctx, "GET", "nothing").Text()
	fmt.Println(errors.Is(err, redoubt.ErrNil))
	// Output:
	// 1815 <nil>
	// Ada <nil>
	// true
}

// Run a pipeline, then a transaction that commits only if a watched key is unchanged.
func ExampleNode_Watch() {
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: dir}))
	defer node.Close()
	ctx := context.Background()

	fmt.Println(node.Pipeline(ctx, redoubt.Cmd{"SET", "stock", 1}, redoubt.Cmd{"INCR", "visits"}))

	stock := must(node.Watch(ctx, "stock"))
	if must(node.Do(ctx, "GET", "stock").Int()) > 0 {
		fmt.Println(stock.Atomic(ctx, redoubt.Cmd{"DECR", "stock"}, redoubt.Cmd{"RPUSH", "orders", "first"}))
	}
	fmt.Println(stock.Atomic(ctx, redoubt.Cmd{"DECR", "stock"}, redoubt.Cmd{"RPUSH", "orders", "second"}))
	// Output:
	// [OK 1]
	// [0 1] <nil>
	// [] a watched key has changed; nothing was executed
}

// Run three nodes in one process, as a test might. A read on any node observes writes made through the others.
func ExampleOpen_cluster() {
	cluster := map[uint64]string{}
	listeners := map[uint64]net.Listener{}
	for id := uint64(1); id <= 3; id++ {
		listeners[id] = must(net.Listen("tcp", "127.0.0.1:0"))
		cluster[id] = listeners[id].Addr().String()
	}
	var nodes []*redoubt.Node
	for id := uint64(1); id <= 3; id++ {
		dir := temporary()
		defer os.RemoveAll(dir)
		node := must(redoubt.Open(redoubt.Config{ID: id, DataDir: dir, Cluster: cluster, RaftListener: listeners[id]}))
		defer node.Close()
		nodes = append(nodes, node)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	fmt.Println(nodes[0].Do(ctx, "SET", "greeting", "hello"))
	fmt.Println(nodes[2].Do(ctx, "GET", "greeting"))
	// Output:
	// OK
	// hello
}

// Define a custom command. It is atomic and replicated, and clients, scripts and transactions can all call it.
func ExampleCommand() {
	takeMax := redoubt.Command{
		Name: "TAKEMAX", Arity: 3, Flags: redoubt.Write | redoubt.DenyOOM, Keys: redoubt.KeyAt(1),
		Summary: "Sets a number unless it is higher already, and returns the one that is there then.",
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
			now, err := tx.Call("GET", args[1]).Int()
			if err != nil && !errors.Is(err, redoubt.ErrNil) {
				return redoubt.ReplyOf(err) // an error undoes what was written
			}
			if offered, err := redoubt.ReplyOf(args[2]).Int(); err != nil {
				return redoubt.Errorf("NOTANUMBER %q", args[2])
			} else if offered > now {
				now = offered
				tx.Call("SET", args[1], now)
			}
			return redoubt.ReplyOf(now)
		},
	}
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: dir, Commands: []redoubt.Command{takeMax}}))
	defer node.Close()
	ctx := context.Background()
	fmt.Println(node.Do(ctx, "TAKEMAX", "best", 7))
	fmt.Println(node.Do(ctx, "TAKEMAX", "best", 3))
	fmt.Println(node.Do(ctx, "TAKEMAX", "best", "x"))
	fmt.Println(node.Do(ctx, "EVAL", "return redis.call('TAKEMAX', KEYS[1], 9)", 1, "best"))
	// Output:
	// 7
	// 7
	// (error) NOTANUMBER "x"
	// 9
}

// Handle a missing key in a custom command.
func ExampleTx_Call() {
	double := redoubt.Command{
		Name: "DOUBLE", Arity: 2, Flags: redoubt.Write | redoubt.DenyOOM, Keys: redoubt.KeyAt(1),
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
			n, err := tx.Call("INCRBY", args[1], 0).Int()
			if err != nil {
				return redoubt.ReplyOf(err)
			}
			return tx.Call("INCRBY", args[1], n)
		},
	}
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: dir, Commands: []redoubt.Command{double}}))
	defer node.Close()
	ctx := context.Background()
	fmt.Println(node.Do(ctx, "DOUBLE", "counter"))
	fmt.Println(node.Do(ctx, "INCR", "counter"), node.Do(ctx, "DOUBLE", "counter"))
	// Output:
	// 0
	// 1 2
}

// Authenticate peers with a cluster secret. wire.Watch reloads the file when it changes.
func ExampleConfig() {
	dir := temporary()
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "cluster.secret")
	if err := os.WriteFile(file, []byte("a line that only the nodes know\n"), 0o600); err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	secrets := must(wire.LoadSecrets(file, nil))
	go wire.Watch(ctx, secrets)
	node := must(redoubt.Open(redoubt.Config{DataDir: filepath.Join(dir, "data"), Secrets: secrets}))
	defer node.Close()
	fmt.Println(node.Do(ctx, "PING"))
	// Output: PONG
}

// Take a backup and restore it into a new cluster.
func ExampleNode_Backup() {
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: filepath.Join(dir, "old")}))
	defer node.Close()
	ctx := context.Background()
	node.Do(ctx, "SET", "greeting", "hello")

	var backup bytes.Buffer // or a file
	must(node.Backup(ctx, &backup))

	cfg := redoubt.Config{DataDir: filepath.Join(dir, "new")}
	if _, _, err := redoubt.Restore(cfg, &backup); err != nil {
		log.Fatal(err)
	}
	restored := must(redoubt.Open(cfg))
	defer restored.Close()
	fmt.Println(restored.Do(ctx, "GET", "greeting"))
	// Output: hello
}

// Serve Redis clients from an embedded node.
func ExampleNode_Engine() {
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: dir}))
	defer node.Close()
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	srv := server.New(server.Config{Listen: ln.Addr().String()}, node.Table(), node.Engine())
	go srv.Serve(ln)
	defer srv.Close()

	client := must(net.Dial("tcp", ln.Addr().String()))
	defer client.Close()
	fmt.Fprint(client, "SET from client\r\n")
	answer := make([]byte, 5)
	must(client.Read(answer))
	fmt.Printf("%q\n", answer)
	fmt.Println(node.Do(context.Background(), "GET", "from"))
	// Output:
	// "+OK\r\n"
	// client
}

// Serve HTTP and metrics beside Redis clients.
func ExampleNode_Figures() {
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: dir}))
	defer node.Close()
	srv := server.New(server.Config{}, node.Table(), node.Engine())
	defer srv.Close()
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	pages := web.New(web.Config{}, srv)
	pages.Handle("/metrics", []string{"INFO"}, metrics.Handler(node, srv, nil))
	go pages.Serve(ln)
	defer pages.Shutdown(context.Background())

	node.Do(context.Background(), "SET", "greeting", "hello")
	page := must(http.Get("http://" + ln.Addr().String() + "/metrics"))
	defer page.Body.Close()
	fmt.Println(page.Status)
	// Output: 200 OK
}

// Protect the connections between nodes and those of clients with TLS.
func Example_tls() {
	ctx, logger := context.Background(), zap.NewNop()
	secrets := must(wire.LoadSecrets("cluster.secret", logger))
	peers := must(wire.LoadCerts(wire.Files{Cert: "node.crt", Key: "node.key", CA: "nodes-ca.crt"}, logger))
	clients := must(wire.LoadCerts(wire.Files{Cert: "server.crt", Key: "server.key"}, logger))
	go wire.Watch(ctx, secrets, peers, clients)
	node := must(redoubt.Open(redoubt.Config{Secrets: secrets, PeerTLS: redoubt.TLSRequire, PeerCerts: peers}))
	defer node.Close()

	srv := server.New(server.Config{}, node.Table(), node.Engine())
	defer srv.Shutdown(ctx)
	ln := must(net.Listen("tcp", "127.0.0.1:6380"))
	go srv.Serve(srv.Secure(ln, clients.Server(wire.AuthNo, tls.VersionTLS12)))
}

// Register hooks, and run a job on the leader only.
func ExampleNode_WhileLeader() {
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: dir, Hooks: redoubt.Hooks{
		Start: func(*redoubt.Node) { fmt.Println("started") },
		Stop:  func(_ *redoubt.Node, err error) { fmt.Println("stopped:", err) },
	}}))
	err := node.WhileLeader(context.Background(), func(ctx context.Context) error {
		fmt.Println("at work:", ctx.Err())
		return errors.New("done for good")
	})
	fmt.Println(err)
	fmt.Println(node.Close())
	// Unordered output:
	// started
	// at work: <nil>
	// done for good
	// stopped: <nil>
	// <nil>
}

// Receive keyspace notifications and messages published on any node.
func ExampleNode_Subscribe() {
	dir := temporary()
	defer os.RemoveAll(dir)
	node := must(redoubt.Open(redoubt.Config{DataDir: dir}))
	defer node.Close()
	ctx := context.Background()
	must(node.Do(ctx, "CONFIG", "SET", "notify-keyspace-events", "K$").Text())
	messages := must(node.Subscribe(ctx, "news", "__keyspace@0__:user:*"))
	node.Do(ctx, "PUBLISH", "news", "hello")
	node.Do(ctx, "SET", "user:1", "Ada")
	for range 2 {
		m := <-messages.Messages()
		fmt.Println(m.Channel, m.Text)
	}
	// Output:
	// news hello
	// __keyspace@0__:user:1 set
}
