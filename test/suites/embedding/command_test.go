package embedding_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt"
	"redoubt/server"
)

// likeBuiltIn are commands of a program. FILL appends to a list and publishes an event. LOOK reads its key.
// HIDDEN reads a key that is not an argument.
var likeBuiltIn = []redoubt.Command{
	{Name: "FILL", Arity: -3, Flags: redoubt.Write | redoubt.DenyOOM, Keys: redoubt.KeyAt(1),
		Summary: "Fills a list.", Since: "1.2.3",
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
			reply := tx.Call("RPUSH", args[1], args[2])
			tx.Notify("filled", string(args[1]))
			return reply
		}},
	{Name: "LOOK", Arity: 2, Syntax: "key", Flags: redoubt.ReadOnly | redoubt.Fast, Keys: redoubt.KeyAt(1),
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("GET", args[1]) }},
	{Name: "SWAPVALUES", Arity: 3, Flags: redoubt.Write, Keys: redoubt.KeyAt(1, 2),
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
			a, _ := tx.Call("GET", args[1]).Text()
			b, _ := tx.Call("GET", args[2]).Text()
			return tx.Call("MSET", args[1], b, args[2], a)
		}},
	{Name: "HIDDEN", Arity: 1, Flags: redoubt.ReadOnly,
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("GET", "hidden") }},
}

// clientSteps are calls of a client with their replies. After @ stands the beginning of the reply, after ~ a
// part of it.
var clientSteps = []struct{ call, want string }{
	{"COMMAND INFO fill",
		"[[fill -3 [write denyoom] 1 1 1 [@write @slow] [] [[flags [RW access update] begin_search [type index spec [index 1]] find_keys [type range spec [lastkey 0 keystep 1 limit 0]]]] []]]"},
	{"COMMAND INFO look hidden", "~[@read @fast]"},
	{"COMMAND DOCS fill", "[fill [summary Fills a list. since 1.2.3 group custom]]"},
	{"COMMAND DOCS look", "[look [group custom arguments [[name key type key display_text key key_spec_index 0]]]]"},
	{"COMMAND LIST FILTERBY PATTERN fil*", "[fill]"},
	{"COMMAND LIST FILTERBY ACLCAT fast", "~ look"},
	{"COMMAND LIST FILTERBY ACLCAT write", "~fill"},
	{"COMMAND LIST FILTERBY MODULE x", "[]"},
	{"COMMAND GETKEYS FILL list a", "[list]"},
	{"COMMAND GETKEYSANDFLAGS LOOK key", "[[key [RO access]]]"},
	{"COMMAND GETKEYS SWAPVALUES a b", "[a b]"},
	{"MSET a 1 b 2", "OK"},
	{"SWAPVALUES a b", "OK"},
	{"MGET a b", "[2 1]"},
	{"COMMAND GETKEYS HIDDEN", "(error) ERR The command has no key arguments"},
	{"ACL CAT write", "~fill"},
	{"ACL CAT fast", "~look"},
	{"ACL SETUSER u on nopass ~* +@all -fill", "OK"},
	{"ACL GETUSER u", "~commands +@all -fill"},
	{"ACL DRYRUN u FILL list a", "User u has no permissions to run the 'fill' command"},
	{"ACL DRYRUN u LOOK key", "OK"},
	{"ACL SETUSER u +fill resetkeys %R~*", "OK"},
	{"ACL DRYRUN u FILL list a", "User u has no permissions to access the 'list' key"},
	{"ACL DRYRUN u LOOK key", "OK"},
	{"ACL DRYRUN u LOOK", "(error) ERR wrong number of arguments for 'look' command"},
	{"CONFIG SET slowlog-log-slower-than 0", "OK"},
	{"CONFIG RESETSTAT", "OK"},
	{"FILL list a", "1"},
	{"FILL list", "(error) ERR wrong number of arguments for 'fill' command"},
	{"SET s x", "OK"},
	{"FILL s a", "@(error) WRONGTYPE "},
	{"INFO commandstats", "~cmdstat_fill:calls=2,"},
	{"INFO commandstats", "~rejected_calls=1,failed_calls=1"},
	{"INFO latencystats", "~latency_percentiles_usec_fill:"},
	{"LATENCY HISTOGRAM fill", "~[fill [calls 2 "},
	{"SLOWLOG GET", "~[FILL list a]"},
	{"EVAL return{redis.call('fill',KEYS[1],'b'),redis.call('look','s')} 1 list", "[2 x]"},
	{"EVAL_RO return(redis.pcall('fill',KEYS[1],'b').err) 1 list",
		"@ERR Write commands are not allowed from read-only scripts"},
	{"MULTI", "OK"},
	{"FILL list c", "QUEUED"},
	{"FILL list", "(error) ERR wrong number of arguments for 'fill' command"},
	{"EXEC", "(error) EXECABORT Transaction discarded because of previous errors."},
	{"MULTI", "OK"},
	{"FILL list c", "QUEUED"},
	{"LOOK s", "QUEUED"},
	{"FILL s c", "QUEUED"},
	{"EXEC", "[3 x (error) WRONGTYPE Operation against a key holding the wrong kind of value]"},
	{"SESSION OPEN s1", "~"},
	{"ONCE s1 1 0 FILL list d", "4"},
	{"ONCE s1 1 0 FILL list d", "4"},
	{"LLEN list", "4"},
	{"CONFIG SET maxmemory 1", "OK"},
	{"FILL list e", "@(error) OOM "},
	{"LOOK s", "x"},
	{"CONFIG SET maxmemory 0", "OK"},
}

// TestOwnCommandsAreLikeOthers: commands of a program appear wherever clients see built-in ones.
func TestOwnCommandsAreLikeOthers(t *testing.T) {
	n := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0", Commands: likeBuiltIn})
	addr := serve(t, n, server.Config{})
	dial := func() redis.Conn {
		t.Helper()
		c, err := redis.Dial("tcp", addr, redis.DialReadTimeout(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	c := dial()
	for _, step := range clientSteps {
		words := strings.Split(step.call, " ")
		args := make([]any, len(words)-1)
		for i := range args {
			args[i] = words[i+1]
		}
		got := flat(c.Do(words[0], args...))
		ok := got == step.want
		if text, is := strings.CutPrefix(step.want, "@"); is {
			ok = strings.HasPrefix(got, text)
		} else if text, is := strings.CutPrefix(step.want, "~"); is {
			ok = strings.Contains(got, text)
		}
		if !ok {
			t.Errorf("%s: %s, want %s", step.call, got, step.want)
		}
	}
	count, _ := redis.Int(c.Do("COMMAND", "COUNT"))
	plain := open(t, redoubt.Config{DataDir: t.TempDir(), RaftListen: "127.0.0.1:0"})
	if without, err := plain.Do(background, "COMMAND", "COUNT").Int(); err != nil ||
		count != int(without)+len(likeBuiltIn) {
		t.Errorf("%d commands, and %d without those of the program (%v)", count, without, err)
	}
	t.Run("others", func(t *testing.T) { othersLearn(t, c, dial) })
}

// othersLearn checks what blocked clients, MONITOR, notifications and client-side caches learn of the
// program's commands.
func othersLearn(t *testing.T, c redis.Conn, dial func() redis.Conn) {
	do := func(c redis.Conn, words ...any) string { return flat(c.Do(words[0].(string), words[1:]...)) }
	receive := func(c redis.Conn, want string) {
		t.Helper()
		for {
			got := flat(c.Receive())
			if strings.Contains(got, want) {
				return
			}
			if strings.HasPrefix(got, "(error)") {
				t.Fatalf("%q instead of %q", got, want)
			}
		}
	}
	monitor := dial()
	waiter := dial()
	events := dial()
	caching := dial()
	told := dial()
	if got := do(monitor, "MONITOR"); got != "OK" {
		t.Fatal(got)
	}
	do(c, "CONFIG", "SET", "notify-keyspace-events", "KEA")
	do(events, "PSUBSCRIBE", "__key*__:*")
	waiting := make(chan string, 1)
	go func() { waiting <- do(waiter, "BLPOP", "queue", 0) }()
	eventually(t, "a client waits", func() bool {
		return strings.Contains(do(c, "INFO", "clients"), "blocked_clients:1")
	})
	if got := do(c, "FILL", "queue", "job"); got != "1" {
		t.Error(got)
	}
	if got := <-waiting; got != "[queue job]" {
		t.Errorf("BLPOP: %s", got)
	}
	receive(monitor, `"FILL" "queue" "job"`)
	for _, want := range []string{
		"__keyspace@0__:queue rpush", "__keyspace@0__:queue filled", "__keyevent@0__:filled queue",
	} {
		receive(events, want)
	}

	// Caches are invalidated for keys that commands of a program have read, and for keys that they write.
	id := do(told, "CLIENT", "ID")
	do(told, "SUBSCRIBE", "__redis__:invalidate")
	if got := do(caching, "CLIENT", "TRACKING", "ON", "REDIRECT", id); got != "OK" {
		t.Fatal(got)
	}
	for key, read := range map[string][]any{"shown": {"LOOK", "shown"}, "hidden": {"HIDDEN"}} {
		do(c, "SET", key, "1")
		if got := do(caching, read...); got != "1" {
			t.Errorf("%v: %s", read, got)
		}
		do(c, "SET", key, "2")
		receive(told, fmt.Sprintf("[message __redis__:invalidate [%s]]", key))
	}
	do(caching, "LLEN", "queue")
	do(c, "FILL", "queue", "more")
	receive(told, "[message __redis__:invalidate [queue]]")
}

// TestOwnWriteOutlastsOutage: a command of the program may pop, so its connected client must learn the outcome.
func TestOwnWriteOutlastsOutage(t *testing.T) {
	t.Parallel()
	configs := configure(t, 2)
	var nodes []*redoubt.Node
	for i := range configs {
		configs[i].RequestTimeout = time.Second
		configs[i].Commands = []redoubt.Command{{Name: "TAKE", Arity: 2, Flags: redoubt.Write, Keys: redoubt.KeyAt(1),
			Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("LPOP", args[1]) }}}
		nodes = append(nodes, open(t, configs[i]))
	}
	eventually(t, "the queue has a job", func() bool {
		return text(nodes[0], "EVAL", "redis.call('DEL', 'jobs') return redis.call('RPUSH', 'jobs', 'job')", 0) == "1"
	})
	// A leader that has already stepped down rejects the command, which shows nothing.
	got := takeDuringOutage(t, configs, nodes)
	for attempt := 1; attempt < 5 && strings.Contains(got, "CLUSTERDOWN"); attempt++ {
		got = takeDuringOutage(t, configs, nodes)
	}
	if got != "job" {
		t.Fatalf("TAKE: %s", got)
	}
	eventually(t, "the queue is empty", func() bool { return text(nodes[0], "LLEN", "jobs") == "0" })
}

// takeDuringOutage sends TAKE to the leader of two nodes while the other is down, and returns the reply.
func takeDuringOutage(t *testing.T, configs []redoubt.Config, nodes []*redoubt.Node) string {
	leader := leaderOf(t, nodes)
	worker, err := redis.Dial("tcp", serve(t, nodes[leader], server.Config{}), redis.DialReadTimeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	defer worker.Close()
	eventually(t, "the node serves", func() bool { return flat(worker.Do("LLEN", "jobs")) == "1" })

	if err := nodes[1-leader].Close(); err != nil {
		t.Fatal(err)
	}
	taken := make(chan string, 1)
	go func() { taken <- flat(worker.Do("TAKE", "jobs")) }()
	for range 3 { // each takes as long as an ordinary write may wait
		text(nodes[leader], "SET", "k", "v")
	}
	again := configs[1-leader]
	again.RaftListener = nil
	nodes[1-leader] = open(t, again)
	return <-taken
}
