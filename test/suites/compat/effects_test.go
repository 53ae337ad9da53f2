package compat

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
	"redoubt/test/tier"
)

var effectsRuns = flag.Uint64("effects.runs", tier.Pick[uint64](2, 9, 72), "how many logs each replica gets")

// TestRedisReplicasAgree makes real servers the replicas of random logs. Each loads a full sync, follows the stream,
// loses its connection at a random byte, resumes with the bytes of another node, and reloads its
// append-only file.
func TestRedisReplicasAgree(t *testing.T) {
	programs := nodetest.SourcePrograms(t)
	for _, program := range programs[slices.Index(programs, nodetest.RedisProgram(t, "7.0")):] {
		t.Run(filepath.Base(program), func(t *testing.T) {
			server := nodetest.StartSource(t, program, ports.Redis.Free(t),
				"--appendonly", "yes", "--appendfsync", "no", "--enable-debug-command", "yes")
			target := "redis-7.0"
			if info := server.MustDo("INFO", "server").(string); strings.Contains(info, "valkey_version:9") {
				target = "valkey-9"
			} else if strings.Contains(info, "redis_version:8") {
				target = "redis-8"
			}
			eachEffectsLog(t, target, func(l *effectsLog) { l.feedServer(server) })
		})
	}
}

// TestModuleEffects stands in for a server with modules by a state machine that executes the stream.
func TestModuleEffects(t *testing.T) {
	eachEffectsLog(t, "redis-8+modules", func(l *effectsLog) {
		l.gen.family = pick(l.gen, []string{"json", "bloom", "search"})
		mirror := &effectsLog{replicaLog: &replicaLog{t: l.t, gen: l.gen, now: 1, asked: newReplica(l.t, 0, nil)}}
		mirror.log(command.SetVersionCall(gate.Next))
		db := 0
		for range 4 {
			from := l.position()
			l.addEntries()
			l.settle()
			if l.position().ID != from.ID { // a huge filter was copied, and a replica would need a full sync
				return
			}
			for in := resp.NewReader(bytes.NewReader(l.asked.stream[from.Offset:]), 1<<30); ; {
				args, err := in.ReadCommand(nil, func(size int64) ([]byte, error) { return make([]byte, size), nil })
				if err != nil {
					break
				}
				switch name := string(args[0]); name {
				case "MULTI", "EXEC":
				case "SELECT":
					db, _ = strconv.Atoi(string(args[1]))
				default:
					if reply := mirror.log(fsm.Call{DB: db, Args: following.PublicForm(args)}); reply.IsError() {
						l.t.Fatalf("%.100q: %s", args, reply.Text)
					}
				}
			}
			l.expectSame(mirror.ask)
		}
	})
}

// effectsLog is a random log of a cluster with replicate-for.
type effectsLog struct {
	*replicaLog
	target replication.Target
	late   bool // replicas get each write a day late, when most keys have expired by their clocks
}

func eachEffectsLog(t *testing.T, target string, run func(l *effectsLog)) {
	table, err := command.NewTable()
	mustSucceed(t, err)
	random := readGrammar(t, "random", "replicas")
	random.deriveMissing(t, "replicas", table)
	for seed := *replicasFrom; seed < *replicasFrom+*effectsRuns; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			l := &effectsLog{replicaLog: newReplicaLog(t, random, seed)}
			l.target, _ = replication.ParseTarget(target)
			l.late = l.gen.IntN(3) == 0
			l.now = time.Now().Truncate(24 * time.Hour).Add(48 * time.Hour).UnixMilli()
			if l.late {
				l.now -= (72 * time.Hour).Milliseconds()
			}
			l.log(command.SetVersionCall(gate.Next))
			l.log(command.SetConfigCall(false, command.TargetName, target, "lua-instruction-limit", "20000"))
			run(l)
		})
	}
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (l *effectsLog) position() replication.Position {
	return l.asked.machine.Settings().Replication.Position
}

// log applies an entry with one call.
func (l *effectsLog) log(call fsm.Call) resp.Reply {
	req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{call}}
	l.apply(l.gen.Uint64(), req)
	return req.Replies[0]
}

func (l *effectsLog) addEntries() {
	for range 25 {
		l.now += int64(l.gen.IntN(100))
		l.addEntry()
		for range 3 {
			if call, ok := l.call(); ok && !call.Read {
				l.logOrDraft(call)
				l.logOrDraft(l.withOddArgument(call))
			}
		}
	}
}

// withOddArgument respells an argument in a way on which servers may disagree.
func (l *effectsLog) withOddArgument(call fsm.Call) fsm.Call {
	if len(call.Args) < 3 {
		return call
	}
	i := 2 + l.gen.IntN(len(call.Args)-2)
	odd := string(call.Args[i]) + "\x00"
	if _, err := strconv.ParseFloat(string(call.Args[i]), 64); err == nil {
		odd = pick(l.gen, []string{"-9223372036854775808", "9223372036854775807", "0x10", "+1", "5e-324", "Infinity"})
	}
	call.Args = slices.Clone(call.Args)
	call.Args[i] = []byte(odd)
	return call
}

// logOrDraft executes a call as a node would if all values were large.
func (l *effectsLog) logOrDraft(call fsm.Call) {
	var draft *fsm.Draft
	if m := l.asked.machine; l.asked.table.Find(call.Args).BuildsLargeValue {
		var err error
		draft, err = m.Draft(&fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{call}}, nil)
		mustSucceed(l.t, err)
	}
	if draft != nil {
		name := fsm.DraftName(fmt.Sprintf("%-32d", len(l.entries)))
		for piece := range command.DraftCalls(name, draft) {
			l.log(piece)
		}
		call = command.CommitDraftCall(name, draft, l.asked.table.OriginOf(call, draft, l.asked.machine.Settings())...)
	}
	l.log(call)
}

// settle removes what the clock of a replica would judge differently.
func (l *effectsLog) settle() {
	for l.log(fsm.Call{Args: bytesOf([]string{"SWEEPEXPIRED", "1000"})}).Int > 0 {
	}
	for db := 0; db < fsm.Databases && l.late; db++ {
		for _, key := range texts(l.ask(db, "KEYS", "*")) {
			l.log(fsm.Call{DB: db, Args: bytesOf([]string{"PERSIST", key})})
			fields := texts(l.ask(db, "HKEYS", key))
			words := append([]string{"HPERSIST", key, "FIELDS", strconv.Itoa(len(fields))}, fields...)
			l.log(fsm.Call{DB: db, Args: bytesOf(words)})
		}
	}
}

// feedServer plays the master of a real server.
func (l *effectsLog) feedServer(server *nodetest.Source) {
	t := l.t
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	mustSucceed(t, err)
	defer listener.Close()
	client, err := nodetest.Dial(server.Addr)
	mustSucceed(t, err)
	defer client.Close()
	replies := resp.NewReader(client.Conn, 1<<30)
	ask := func(db int, words ...string) resp.Reply {
		_, _ = client.Write(append(nodetest.Command("SELECT", strconv.Itoa(db)), nodetest.Command(words...)...))
		_, _ = replies.Read()
		reply, err := replies.Read()
		mustSucceed(t, err)
		return reply
	}
	server.MustDo("CONFIG", "RESETSTAT")
	server.MustDo("REPLICAOF", "127.0.0.1", strconv.Itoa(listener.Addr().(*net.TCPAddr).Port))
	defer server.MustDo("REPLICAOF", "NO", "ONE")

	l.addEntries()
	link, _ := acceptReplica(t, listener)
	sent := l.sendFile(link)
	for round := range 4 {
		l.addEntries()
		l.settle()
		stream := l.asked.stream
		if round == 2 {
			l.compare()
			_, _ = link.Write(stream[sent : sent+l.gen.Int64N(1+int64(len(stream))-sent)])
			link.Close()
			link, sent = acceptReplica(t, listener)
			if sent < 0 {
				t.Fatal("the replica asks for a full sync")
			}
			_, _ = link.Write([]byte("+CONTINUE\r\n"))
			stream = l.others[1].stream
		}
		_, _ = link.Write(stream[sent:])
		sent = l.position().Offset
		nodetest.Eventually(t, "the replica has the stream", func() bool {
			info := nodetest.Replication(server.Addr)
			return info["master_link_status"] == "up" && info["slave_repl_offset"] == fmt.Sprint(sent)
		})
		if !bytes.Contains(ask(0, "INFO", "stats").Bytes, []byte("unexpected_error_replies:0\r")) {
			t.Fatalf("a command has failed at the replica:\n%s", ask(0, "INFO", "errorstats").Bytes)
		}
		l.expectSame(ask)
	}
	nodetest.Eventually(t, "the replica has rewritten its append-only file", func() bool {
		info := string(ask(0, "INFO", "persistence").Bytes)
		return strings.Contains(info, "aof_rewrite_in_progress:0") && strings.Contains(info, "aof_rewrite_scheduled:0")
	})
	server.MustDo("DEBUG", "LOADAOF")
	l.expectSame(ask)
}

// acceptReplica answers a handshake up to PSYNC, and returns the offset of the replica.
func acceptReplica(t *testing.T, listener net.Listener) (link *nodetest.Conn, offset int64) {
	conn, err := listener.Accept()
	mustSucceed(t, err)
	link = nodetest.NewConn(conn)
	t.Cleanup(link.Close)
	for {
		call, err := link.Receive()
		mustSucceed(t, err)
		if words := call.([]any); words[0] == "PSYNC" {
			next, _ := strconv.ParseInt(words[2].(string), 10, 64)
			return link, next - 1
		}
		_, _ = link.Write([]byte("+OK\r\n"))
	}
}

func (l *effectsLog) sendFile(link *nodetest.Conn) (offset int64) {
	l.log(command.AdmitReplicaCall("other", 0))
	file := l.read(command.ReplicaFileCall(true)).Stream
	defer file.Close()
	header, err := command.ReadReplicaHeader(file, func() error { return nil })
	mustSucceed(l.t, err)
	out := bufio.NewWriter(link)
	fmt.Fprintf(out, "+FULLRESYNC %v %d\r\n$%d\r\n", header.ID, header.Offset, header.Size)
	mustSucceed(l.t, file.EachPart(func(parts []resp.Reply) error {
		_, err := out.Write(parts[0].Bytes)
		return err
	}))
	mustSucceed(l.t, out.Flush())
	return header.Offset
}

// asker executes a read in RESP2.
type asker func(db int, words ...string) resp.Reply

func (l *effectsLog) ask(db int, words ...string) resp.Reply {
	reply, err := l.read(fsm.Call{DB: db, Args: bytesOf(words), Read: true}).Whole()
	mustSucceed(l.t, err)
	reply, err = resp.NewReader(bytes.NewReader(reply.Append(nil, 2)), 1<<30).Read()
	mustSucceed(l.t, err)
	return reply
}

func (l *effectsLog) expectSame(replica asker) {
	want, got := l.contents(l.ask), l.contents(replica)
	for _, name := range slices.AppendSeq(slices.Sorted(maps.Keys(want)), maps.Keys(got)) {
		if w, g := want[name], got[name]; w != g {
			same := 0
			for same < min(len(w), len(g)) && w[same] == g[same] {
				same++
			}
			same = max(0, same-80)
			l.t.Fatalf("%s differs (late: %t):\n   node %.200q\nreplica %.200q", name, l.late, w[same:], g[same:])
		}
	}
}

// contents describes all keys, libraries and indexes.
func (l *effectsLog) contents(ask asker) map[string]string {
	all := map[string]string{}
	for _, library := range ask(0, "FUNCTION", "LIST", "WITHCODE").Elems {
		all["library "+fieldsOf(library, "library_name")] = fieldsOf(library, "library_code")
	}
	for _, name := range texts(ask(0, "FT._LIST")) {
		all["index "+name] = fieldsOf(ask(0, "FT.INFO", name), "index_definition", "attributes", "aliases") +
			flat(ask(0, "FT.SYNDUMP", name))
	}
	for db := range fsm.Databases {
		for _, key := range texts(ask(db, "KEYS", "*")) {
			parts := l.valueOf(func(words ...string) resp.Reply { return ask(db, words...) }, key)
			slices.Sort(parts)
			all[fmt.Sprintf("key %q of database %d", key, db)] = fmt.Sprint(ask(db, "PEXPIRETIME", key).Int, parts)
		}
	}
	return all
}

// valueOf describes a value in parts whose order does not matter.
func (l *effectsLog) valueOf(ask func(words ...string) resp.Reply, key string) (parts []string) {
	kind := ask("TYPE", key).Text
	switch kind {
	case "string":
		parts = append(parts, flat(ask("GET", key)))
	case "list":
		parts = append(parts, flat(ask("LRANGE", key, "0", "-1")))
	case "set":
		parts = texts(ask("SMEMBERS", key))
	case "zset":
		for pair := range slices.Chunk(texts(ask("ZRANGE", key, "0", "-1", "WITHSCORES")), 2) {
			score, _ := strconv.ParseFloat(pair[1], 64)
			parts = append(parts, fmt.Sprint(pair[0], "=", score+0)) // whether -0 keeps its sign depends on the encoding
		}
	case "hash":
		for pair := range slices.Chunk(texts(ask("HGETALL", key)), 2) {
			if l.target.Has(replication.FieldExpiry) {
				pair = append(pair, flat(ask("HPEXPIRETIME", key, "FIELDS", "1", pair[0])))
			}
			parts = append(parts, fmt.Sprint(pair))
		}
	case "stream":
		parts = append(parts, flat(ask("XRANGE", key, "-", "+")),
			fieldsOf(ask("XINFO", "STREAM", key), "last-generated-id", "entries-added"))
		for _, g := range ask("XINFO", "GROUPS", key).Elems {
			group := fieldsOf(g, "name", "last-delivered-id", "consumers")
			for _, p := range ask("XPENDING", key, string(g.Elems[1].Bytes), "-", "+", "100000").Elems {
				group += flat(p.Elems[0]) + flat(p.Elems[1]) + flat(p.Elems[3])
			}
			parts = append(parts, group)
		}
	default:
		parts = append(parts, flat(ask("DUMP", key)))
	}
	return append(parts, kind)
}

func flat(r resp.Reply) string { return strings.ReplaceAll(string(r.Append(nil, 2)), "\r\n", " ") }

func texts(list resp.Reply) (all []string) {
	for _, e := range list.Elems {
		all = append(all, string(e.Bytes))
	}
	return all
}

// fieldsOf returns some values of a list of names and values.
func fieldsOf(pairs resp.Reply, names ...string) (values string) {
	for pair := range slices.Chunk(pairs.Elems, 2) {
		if slices.Contains(names, pair[0].Text+string(pair[0].Bytes)) {
			values += flat(pair[1])
		}
	}
	return values
}
