// Command semanticcache caches answers in a cluster and looks them up by question similarity. See README.md.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"
)

const (
	patience = 30 * time.Second // for all attempts together
	pause    = 100 * time.Millisecond
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	nodes := flag.String("nodes", "127.0.0.1:6379", "addresses of the nodes, separated by commas")
	model := flag.String("model", "default", "name of the model whose answers are meant")
	ttl := flag.Duration("ttl", time.Hour, "how long put keeps an answer")
	distance := flag.Float64("distance", 0.2, "largest cosine distance that get accepts")
	flag.Parse()

	var call func(redis.Conn) error
	switch args := flag.Args(); {
	case len(args) == 3 && args[0] == "put":
		call = func(conn redis.Conn) error { return cache{conn, *model}.put(args[1], args[2], *ttl) }
	case len(args) == 2 && args[0] == "get":
		call = func(conn redis.Conn) error {
			answer, err := cache{conn, *model}.get(args[1], *distance)
			if err == nil {
				fmt.Println(answer)
			}
			return err
		}
	default:
		return errors.New("usage: semanticcache [flags] put QUESTION ANSWER | get QUESTION")
	}
	return atAnyNode(strings.Split(*nodes, ","), call)
}

// atAnyNode tries the nodes in turn until one gives a final answer. Every node accepts writes and searches.
func atAnyNode(nodes []string, call func(redis.Conn) error) error {
	deadline := time.Now().Add(patience)
	for attempt := 0; ; attempt++ {
		conn, err := redis.Dial("tcp", nodes[attempt%len(nodes)], redis.DialConnectTimeout(time.Second),
			redis.DialReadTimeout(patience/2))
		if err == nil {
			err = call(conn)
			conn.Close()
		}
		if final(err) || time.Now().After(deadline) {
			return err
		}
		time.Sleep(pause)
	}
}

// final reports whether another attempt would have the same result.
func final(err error) bool {
	if refusal, ok := errors.AsType[redis.Error](err); ok {
		code, _, _ := strings.Cut(string(refusal), " ")
		return code != "CLUSTERDOWN" && code != "UNCERTAIN" && code != "TRYAGAIN" && code != "LOADING"
	}
	return err == nil || errors.Is(err, errMiss)
}
