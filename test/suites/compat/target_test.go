package compat

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/test/compat"
	"redoubt/test/nodetest"
)

// target is a server, or a command table in memory. Only one client uses it at a time.
type target interface {
	// call executes a command and returns the bytes of its reply.
	call(args []string) ([]byte, error)
	close() error
}

// casesFor returns the cases that a target can run.
func casesFor(tested target, cases []testCase) []testCase {
	if _, isLocal := tested.(*local); !isLocal {
		return cases
	}
	return slices.DeleteFunc(slices.Clone(cases), func(c testCase) bool { return c.remote })
}

// They reset what cases change. resetSetPacking is what Redis before 7.2 does not have of resetPacking.
var (
	resetSetPacking = strings.Fields("CONFIG SET set-max-listpack-entries 128 set-max-listpack-value 64")
	resetPacking    = strings.Fields("CONFIG SET hash-max-listpack-entries 512 hash-max-listpack-value 64 " +
		"set-max-intset-entries 512 zset-max-listpack-entries 128 zset-max-listpack-value 64 list-max-listpack-size -2 " +
		"stream-node-max-bytes 4096 stream-node-max-entries 100 hll-sparse-max-bytes 3000")
)

// start resets a target to the state in which every case begins.
func start(t target, proto int) error {
	for i, call := range [][]string{
		{"HELLO", strconv.Itoa(proto)}, {"SELECT", "0"}, {"FLUSHALL"}, resetPacking, resetSetPacking,
	} {
		reply, err := t.call(call)
		if err != nil {
			return err
		}
		if reply[0] == '-' && i < 4 {
			return fmt.Errorf("%s: %s", call[0], reply)
		}
	}
	return nil
}

// run executes a step and normalises the reply. A word with @ before a call says how: @sorted and @pairs sort
// the elements or pairs of elements, for replies without a defined order; @untimed removes times and the
// number of nodes of Redis's radix tree from replies about streams. "@dump key ..." calls RESTORE with the
// payload of DUMP in place of "@".
func run(t target, s step) ([]byte, error) {
	switch s.args[0] {
	case "@scan":
		return scanAll(t, "SCAN", nil, s.args[1:], 1)
	case "@elements":
		return elementScan(t, s.args[1:])
	case "@value":
		return wholeValue(t, s.args[1])
	case "@dump":
		return restoreDump(t, s.args[1:])
	case "@sorted":
		return inOrder(t, s.args[1:], 1)
	case "@pairs":
		return inOrder(t, s.args[1:], 2)
	case "@untimed":
		reply, err := t.call(s.args[1:])
		for _, number := range untimed {
			reply = number.ReplaceAll(reply, []byte("$1:time$2"))
		}
		return reply, err
	}
	if strings.EqualFold(s.args[0], "KEYS") {
		return inOrder(t, s.args, 1)
	}
	if name := strings.ToUpper(s.args[0]); name == "SORT" || name == "SORT_RO" {
		// An earlier command with a number out of range can make SORT fail in Redis. SCAN resets that.
		if _, err := t.call([]string{"SCAN", "0"}); err != nil {
			return nil, err
		}
	}
	reply, err := t.call(s.args)
	if err != nil || reply[0] == '-' {
		return reply, err
	}
	if len(s.args) > 1 && strings.EqualFold(s.args[0]+s.args[1], "COMMANDINFO") {
		return dropSubcommands(reply)
	}
	return reply, nil
}

// untimed matches times in replies about streams: in fields of XINFO, and of pending entries.
var untimed = []*regexp.Regexp{
	regexp.MustCompile(`(\r\n(?:radix-tree-nodes|idle|inactive|seen-time|active-time)\r\n):\d+()`),
	regexp.MustCompile(`(\*4\r\n\$\d+\r\n\d+-\d+\r\n\$\d+\r\n[^\r]*\r\n):\d+(\r\n:)`),
	regexp.MustCompile(`(\*3\r\n\$\d+\r\n\d+-\d+\r\n):\d+(\r\n:)`),
}

// inOrder calls a command and sorts the elements of its reply in groups of this width.
func inOrder(t target, args []string, width int) ([]byte, error) {
	reply, err := t.call(args)
	if err != nil || !strings.ContainsRune("*~%", rune(reply[0])) {
		return reply, err
	}
	return sorted(reply, width)
}

// elementScan follows HSCAN, SSCAN or ZSCAN of a key to its end.
func elementScan(t target, args []string) ([]byte, error) {
	width := 2
	if strings.EqualFold(args[0], "SSCAN") {
		width = 1
	}
	return scanAll(t, args[0], args[1:2], args[2:], width)
}

// wholeValue returns the type and the whole value of a key.
func wholeValue(t target, key string) ([]byte, error) {
	kind, err := t.call([]string{"TYPE", key})
	if err != nil {
		return nil, err
	}
	read := map[string][]string{
		"string": {"GET", key}, "hash": {"HGETALL", key}, "list": {"LRANGE", key, "0", "-1"}, "set": {"SMEMBERS", key},
		"zset": {"ZRANGE", key, "0", "-1", "WITHSCORES"}, "stream": {"XRANGE", key, "-", "+"},
	}[strings.Trim(string(kind), "+\r\n")]
	if read == nil {
		return kind, nil
	}
	var reply []byte
	switch read[0] {
	case "HGETALL":
		reply, err = inOrder(t, read, 2)
	case "SMEMBERS":
		reply, err = inOrder(t, read, 1)
	default:
		reply, err = t.call(read)
	}
	return append(kind, reply...), err
}

// restoreDump calls RESTORE with a payload of the same server, since payloads may differ between servers.
func restoreDump(t target, args []string) ([]byte, error) {
	reply, err := t.call([]string{"DUMP", args[0]})
	if err != nil || reply[0] != '$' || reply[1] == '-' {
		return reply, err
	}
	payload, err := bulkText(reply)
	if err != nil {
		return nil, err
	}
	call := append([]string{"RESTORE"}, args[1:]...)
	for i := range call {
		if call[i] == "@" {
			call[i] = payload
		}
	}
	return t.call(call)
}

// scanAll repeats a SCAN command to its end. It returns the elements sorted and without duplicates, in groups
// of this width, since servers may return them in different pages.
func scanAll(t target, name string, key, options []string, width int) ([]byte, error) {
	const pagesMax = 10000
	cursor := "0"
	var found [][]byte
	for range pagesMax {
		args := append(append(append([]string{name}, key...), cursor), options...)
		page, err := t.call(args)
		if err != nil || page[0] == '-' {
			return page, err
		}
		_, parts, err := elements(page)
		if err != nil || len(parts) != 2 {
			return nil, fmt.Errorf("%s answers %q: %w", name, page, err)
		}
		_, elems, err := elements(parts[1])
		if err != nil {
			return nil, err
		}
		found = append(found, grouped(elems, width)...)
		if cursor, err = bulkText(parts[0]); err != nil {
			return nil, err
		}
		if cursor == "0" {
			slices.SortFunc(found, bytes.Compare)
			return bytes.Join(slices.CompactFunc(found, bytes.Equal), nil), nil
		}
	}
	return nil, fmt.Errorf("%s %q does not end", name, options)
}

// dropSubcommands removes the last column of COMMAND INFO, since Redis has more subcommands and returns them
// in any order. Each subcommand has a case of its own.
func dropSubcommands(reply []byte) ([]byte, error) {
	header, rows, err := elements(reply)
	if err != nil {
		return nil, err
	}
	for i, row := range rows {
		if row[0] != '*' || len(row) < len("*10\r\n") {
			continue // null, for an unknown command
		}
		_, columns, err := elements(row)
		if err != nil {
			return nil, err
		}
		rows[i] = bytes.Join(columns[:len(columns)-1], nil)
	}
	return append(header, bytes.Join(rows, nil)...), nil
}

// callTimeout bounds one call; it is generous since tests run on busy machines.
const callTimeout = 60 * time.Second

// remote is a server at a TCP address.
type remote struct {
	conn   net.Conn
	in     *bufio.Reader
	failed error // the first error, after which nothing is sent
}

func dial(addr string) (*remote, error) {
	conn, err := net.DialTimeout("tcp", addr, callTimeout)
	if err != nil {
		return nil, err
	}
	return &remote{conn: conn, in: bufio.NewReader(conn)}, nil
}

func (r *remote) call(args []string) (reply []byte, err error) {
	if r.failed != nil { // the next reply may belong to an earlier call
		return nil, r.failed
	}
	defer func() { r.failed = err }()
	if err := r.conn.SetDeadline(time.Now().Add(callTimeout)); err != nil {
		return nil, err
	}
	if _, err := r.conn.Write(nodetest.Command(args...)); err != nil {
		return nil, err
	}
	return compat.ReadFrame(r.in)
}

func (r *remote) close() error { return r.conn.Close() }
