package nodetest

import (
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Source is a real Redis or Valkey that nodes can follow. It may be started again after it was killed.
type Source struct {
	Addr string
	Args []string

	t         *testing.T
	path, dir string
	cmd       *exec.Cmd
}

// StartSource starts a server that sends its keys to replicas without delay. It is killed when the test ends.
func StartSource(t *testing.T, program, addr string, args ...string) *Source {
	t.Helper()
	s := &Source{Addr: addr, Args: args, t: t, path: program, dir: t.TempDir()}
	t.Cleanup(func() {
		s.Kill()
		if text, _ := os.ReadFile(filepath.Join(s.dir, "log")); t.Failed() {
			t.Logf("%s at %s printed:\n%s", program, addr, Tail(string(text), 3000))
		}
	})
	s.Start()
	return s
}

// Start starts the server and waits until it answers.
func (s *Source) Start() {
	s.t.Helper()
	host, port := s.HostPort()
	s.cmd = exec.Command(s.path, append([]string{
		"--port", port, "--bind", host, "--save", "", "--dir", s.dir, "--logfile", "log",
		"--repl-diskless-sync-delay", "0",
	}, s.Args...)...)
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	Eventually(s.t, s.path+" answers", func() bool {
		_, err := Do(s.Addr, Patience, "PING")
		return err == nil || strings.HasPrefix(err.Error(), "NOAUTH")
	})
}

// Kill ends the server as kill -9 does, if it runs.
func (s *Source) Kill() {
	if s.cmd != nil {
		_ = s.cmd.Process.Kill()
		_ = s.cmd.Wait()
		s.cmd = nil
	}
}

// HostPort returns the arguments of REPLICAOF.
func (s *Source) HostPort() (host, port string) {
	host, port, _ = net.SplitHostPort(s.Addr)
	return host, port
}

// MustDo runs a command that must not fail.
func (s *Source) MustDo(args ...string) any {
	s.t.Helper()
	reply, err := Do(s.Addr, Patience, args...)
	if err != nil {
		s.t.Fatalf("%.80q at %s: %v", args, s.Addr, err)
	}
	return reply
}

// Replication returns the fields of INFO replication, or none if the server does not answer.
func Replication(addr string) map[string]string {
	reply, _ := Do(addr, Patience, "INFO", "replication")
	text, _ := reply.(string)
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields
}

// Following returns those of these fields that are about following.
func Following(addr string) map[string]string {
	fields := Replication(addr)
	maps.DeleteFunc(fields, func(name, _ string) bool { return !strings.HasPrefix(name, "follow_") })
	return fields
}

// AwaitSameKeys waits until a node has the keys that these servers have together, with their values and times, and the
// libraries of the first one.
func AwaitSameKeys(t *testing.T, node string, sources ...string) {
	t.Helper()
	for end := time.Now().Add(Patience); ; time.Sleep(50 * time.Millisecond) {
		difference := firstDifference(node, sources)
		if difference == "" {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%s\n%v", difference, Following(node))
		}
	}
}

func firstDifference(node string, sources []string) string {
	want := map[string]string{}
	for _, addr := range slices.Backward(sources) {
		if err := readContents(addr, want); err != nil {
			return fmt.Sprintf("%s: %v", addr, err)
		}
	}
	got := map[string]string{}
	if err := readContents(node, got); err != nil {
		return fmt.Sprintf("%s: %v", node, err)
	}
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
		if a, b := got[key], want[key]; a != b {
			same := 0
			for same < min(len(a), len(b)) && a[same] == b[same] {
				same++
			}
			from := max(same-150, 0)
			return fmt.Sprintf("%s differs from byte %d on:\nnode:   %.400s\nsource: %.400s",
				key, from, a[from:], b[from:])
		}
	}
	return ""
}

// contents reads all that a server has, in a form that is the same for all servers. It keeps the first error.
type contents struct {
	conn *Conn
	err  error
}

// readContents adds the keys of a server to a map.
func readContents(addr string, to map[string]string) error {
	conn, err := Dial(addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	c := contents{conn: conn}
	for db := range 16 {
		if _, err := conn.Do("SELECT", strconv.Itoa(db)); err != nil && db > 0 {
			break // a node of a cluster has one
		}
		for _, key := range c.list("KEYS", "*") {
			if value := c.value(key.(string)); value != "" {
				to[fmt.Sprintf("key %q of database %d", key, db)] = value
			}
		}
	}
	var code []string
	for _, library := range c.list("FUNCTION", "LIST", "WITHCODE") {
		code = append(code, fmt.Sprint(field(library, "library_code")))
	}
	slices.Sort(code)
	to["the code of the libraries"] = fmt.Sprintf("%q", code)
	return c.err
}

func (c *contents) do(args ...string) any {
	reply, err := c.conn.Do(args...)
	if c.err == nil {
		c.err = err
	}
	return reply
}

func (c *contents) list(args ...string) []any {
	list, _ := c.do(args...).([]any)
	return list
}

// field returns a value of a list of names and values.
func field(pairs any, name string) any {
	list, _ := pairs.([]any)
	for pair := range slices.Chunk(list, 2) {
		if pair[0] == name {
			return pair[1]
		}
	}
	return nil
}

// value returns the type, the expiry time and the value of a key, or "" if it has expired meanwhile.
func (c *contents) value(key string) string {
	var parts []string
	kind := c.do("TYPE", key)
	switch kind {
	case "none":
		return ""
	case "string":
		text, _ := c.do("GET", key).(string)
		if strings.HasPrefix(text, "HYLL") {
			// versions differ in when it becomes dense. With two keys, PFCOUNT changes none
			if count, err := c.conn.Do("PFCOUNT", key, key); err == nil {
				text = fmt.Sprint(count)
			}
		}
		parts = []string{text}
	case "list":
		parts = texts(c.list("LRANGE", key, "0", "-1"))
	case "set":
		parts = slices.Sorted(slices.Values(texts(c.list("SMEMBERS", key))))
	case "zset":
		for pair := range slices.Chunk(texts(c.list("ZRANGE", key, "0", "-1", "WITHSCORES")), 2) {
			score, _ := strconv.ParseFloat(pair[1], 64)
			if score == 0 {
				score = 0 // some encodings keep the sign
			}
			parts = append(parts, pair[0], strconv.FormatFloat(score, 'g', -1, 64))
		}
	case "hash":
		parts = c.hash(key)
	case "stream":
		parts = c.stream(key)
	}
	return fmt.Sprintf("%v %v %q", kind, c.do("PEXPIRETIME", key), parts)
}

func texts(list []any) (all []string) {
	for _, element := range list {
		all = append(all, fmt.Sprint(element))
	}
	return all
}

func (c *contents) hash(key string) (parts []string) {
	var names []string
	for pair := range slices.Chunk(texts(c.list("HGETALL", key)), 2) {
		names = append(names, pair[0])
		parts = append(parts, pair[0]+"="+pair[1])
	}
	// older servers lack it
	reply, _ := c.conn.Do(append([]string{"HPEXPIRETIME", key, "FIELDS", strconv.Itoa(len(names))}, names...)...)
	times, _ := reply.([]any)
	for i, at := range times {
		if at != -1 {
			parts[i] += fmt.Sprint(" until ", at)
		}
	}
	slices.Sort(parts)
	return parts
}

// stream leaves out what Redis does not pass on to replicas: the times of consumers, and deliveries of their history.
func (c *contents) stream(key string) []string {
	parts := texts(c.list("XRANGE", key, "-", "+"))
	info := c.do("XINFO", "STREAM", key)
	parts = append(parts,
		fmt.Sprint(field(info, "last-generated-id"), field(info, "entries-added"), field(info, "max-deleted-entry-id")))
	for _, group := range c.list("XINFO", "GROUPS", key) {
		name := fmt.Sprint(field(group, "name"))
		parts = append(parts, fmt.Sprint(name, " ", field(group, "last-delivered-id")))
		for _, pending := range c.list("XPENDING", key, name, "-", "+", "1000000") {
			parts = append(parts, fmt.Sprint(pending.([]any)[:2]))
		}
	}
	return parts
}
