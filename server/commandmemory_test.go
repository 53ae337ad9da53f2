package server_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server"
)

// Buffers are poisoned when they are recycled: see export_test.go.
func TestArgumentsOutliveTheirPipeline(t *testing.T) {
	n := startSmallNode(t)
	var clients sync.WaitGroup
	for _, size := range []int{10, 1000, 4096, 20_000, 50_000, 150_000} {
		conn := n.dial()
		clients.Go(func() {
			random := rand.New(rand.NewPCG(uint64(size), 0))
			for round := range 40 { // enough to reach an event loop
				key := fmt.Sprint(size, "/", round)
				value := strings.Repeat(key, size)[:size]
				depth := 1 + random.IntN(1+10_000/(size+30))
				n.exchange(conn, strings.Repeat(call("SET", key, value), depth)+call("HSET", "h"+key, key, value),
					strings.Repeat("+OK\r\n", depth)+":1\r\n")
				n.exchange(conn, call("GET", key)+call("HGET", "h"+key, key), bulk(value)+bulk(value))
			}
			key, value := fmt.Sprint(size), strings.Repeat("v", size)
			n.exchange(conn, call("MULTI")+call("SET", key, value)+call("ECHO", value), "+OK\r\n+QUEUED\r\n+QUEUED\r\n")
			n.exchange(conn, call("EXEC")+call("GET", key), "*2\r\n+OK\r\n"+bulk(value)+bulk(value))
		})
	}
	clients.Wait()
}

// keepingEngine keeps the value of each SET after its execution. The outcome is uncertain for the key "uncertain".
type keepingEngine struct {
	server.Engine
	values chan []byte
}

func (e keepingEngine) Do(req *fsm.Request) error {
	args := req.Calls[0].Args
	if string(args[0]) != "SET" {
		return e.Engine.Do(req)
	}
	e.values <- args[2]
	defer func() { e.values <- args[2] }()
	if string(args[1]) == "uncertain" {
		return nodeinfo.ErrUncertain
	}
	return e.Engine.Do(req)
}

func TestWhichArgumentsAreReused(t *testing.T) {
	const uncertain = "-UNCERTAIN outcome unknown: the write may or may not take effect\r\n"
	for _, test := range []struct {
		key, reply string
		reused     bool
	}{
		{key: "plain", reply: "+OK\r\n", reused: true},
		{key: "uncertain", reply: uncertain},
	} {
		values := make(chan []byte, 2)
		n := startWrappedNode(t, func(e server.Engine) server.Engine {
			return keepingEngine{Engine: e, values: values}
		})
		conn, value := n.dial(), strings.Repeat("v", 5000)
		n.exchange(conn, call("SET", test.key, value), test.reply)
		n.exchange(conn, call("PING"), "+PONG\r\n")
		if reused := string(<-values) != value; reused != test.reused {
			t.Errorf("%s: reused is %v", test.key, reused)
		}
		if string(<-values) != value {
			t.Errorf("%s: the state machine has seen memory that is reused", test.key)
		}
	}
}
