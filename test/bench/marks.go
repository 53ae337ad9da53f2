package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"strings"
	"time"

	"redoubt/test/bench/load"
)

const (
	markConns       = 50
	markDepth       = 32
	longMemberBytes = 2 << 10
	manyKeys        = 1000

	idleClients = 1000
	idleQueues  = 300
	idleTimeout = 2 * time.Second

	emptyPopRow = "LPOP of an empty list"
	idleRow     = "1,000 idle clients in BRPOP"
	bytesSuffix = ": bytes written a call"
)

func (b *bench) markEvents() []event {
	rate := func(name string, depth, requests int, request load.Request, m mark) event {
		if depth > 1 {
			name += fmt.Sprintf(", pipelines of %d", depth)
		}
		l := load.Load{Conns: markConns, Depth: depth, Requests: b.count(requests, 100), Request: request}
		return event{name: name, run: b.sender(l), rows: []row{rateRow(name, m, mark{})}}
	}
	piped := func(name string, requests int, least float64, numbers load.Keys, call string) event {
		return rate(name, markDepth, requests, load.Call(numbers, strings.Fields(call)...), atLeast(least))
	}
	members := b.players()
	value := strings.Repeat("x", valueBytes)
	random := load.Random(uint64(members))
	// Many keys together have as many elements as the hot one.
	key, element := load.Random(manyKeys), load.Random(keyCount/manyKeys)
	many := " on " + whole(manyKeys) + " keys"
	zadd := piped("ZADD among "+whole(members)+" members", 100_000, 0.5, random, "ZADD "+ranking+" # player:#")
	zadd.prepare = b.fillRanking
	long := load.Load{Conns: markConns, Depth: markDepth, Requests: b.count(20_000, 100), Request: addLongMember}
	longName := "ZADD of " + whole(long.Requests) + " new members of 2 KB, pipelines of 32"
	return b.selected([]event{
		rate(emptyPopRow, 1, 20_000, load.Call(nil, "LPOP", "list"), atLeast(1)),
		piped("LPUSH", 250_000, 0.75, nil, "LPUSH list "+value),
		piped("LPUSH"+many, 150_000, 0.75, key, "LPUSH list:# "+value),
		piped("XADD MAXLEN ~ 10000", 200_000, 0.85, nil, "XADD stream MAXLEN ~ 10000 * field "+value),
		piped("XADD"+many, 120_000, 0.85, key, "XADD stream:# MAXLEN ~ 10000 * field "+value),
		piped("HSET", 200_000, 0.7, random, "HSET hash field:# "+value),
		piped("HSET"+many, 120_000, 0.7, load.InTurn(key, element), "HSET hash:# field:# "+value),
		zadd,
		piped("ZADD"+many, 100_000, 0.5, load.InTurn(key, random, element), "ZADD ranking:# # player:#"),
		rate("MSET of ten values of 3 bytes", markDepth, 60_000, load.MSet(10, random, 3), atLeast(0.65)),
		rate("rate limiter by EVAL", 1, 20_000, b.limiterCall(), atLeast(0.8)),
		rate("rate limiter by EVAL", markDepth, 80_000, b.limiterCall(), atLeast(0.65)),
		{name: longName, run: b.sender(long), rows: []row{costRow(longName+": CPU µs per call", atMost(2.5))}},
	})
}

// addLongMember adds a new member of random bytes with a random score.
func addLongMember(dst []byte, i uint64) []byte {
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], i)
	source := rand.NewChaCha8(seed)
	dst = fmt.Appendf(dst, "*4\r\n$4\r\nZADD\r\n$8\r\nschedule\r\n$10\r\n%010d\r\n$%d\r\n",
		uint32(source.Uint64()), longMemberBytes)
	dst = append(dst, make([]byte, longMemberBytes)...)
	_, _ = source.Read(dst[len(dst)-longMemberBytes:]) // never fails
	return append(dst, "\r\n"...)
}

// marks compares one node with the faster peer in the calls that queues, rankings and rate limiters consist of.
func marks(b *bench, t *table) error {
	events := b.markEvents()
	if err := b.compareEvents(t, []int{1}, events, "Calls of queues, rankings and rate limiters",
		fmt.Sprintf("Calls a second on %d connections and one key, unless a row says otherwise. The members of 2 KB "+
			"are random, and fill an empty set. The idle clients wait for %v at a time on %d empty lists. Bytes are "+
			"those that reach the disk, so nothing else should write to it.", markConns, b.idleTimeout(), idleQueues),
	); err != nil {
		return err
	}
	pops := load.Load{Conns: markConns, Requests: b.count(50_000, 100), Request: load.Call(nil, "LPOP", "list")}
	return errors.Join(
		b.emptyPops(t, emptyPopRow, pops, atMost(0)),
		b.emptyPops(t, idleRow, b.idleLoad(), atMost(idleBytes)),
	)
}

// emptyPops adds a row with the bytes that a load which finds nothing makes a new node write. They do not depend on the
// machine's speed, so one round is enough, and the peers log no call that changes nothing.
func (b *bench) emptyPops(t *table, name string, l load.Load, m mark) error {
	if !b.rows.MatchString(name) {
		return nil
	}
	s, err := b.startNodes(build{program: b.bin}, 1, 0)
	if err != nil {
		return err
	}
	defer s.close()
	// The count of the process is too coarse, and that of the disk includes other programs, so the lower one holds.
	counts := func() (own, disk int64, err error) {
		own, err1 := s.processes[0].written()
		disk, err2 := diskWritten(b.dir)
		if errors.Is(err2, fs.ErrNotExist) { // the file system has no disk of its own
			return own, own, err1
		}
		return own, disk, errors.Join(err1, err2)
	}
	time.Sleep(b.duration(time.Second, 0)) // a node syncs some files a while after its last write
	ownBefore, diskBefore, err1 := counts()
	u, err2 := s.measure(b.sender(l))
	own, disk, err3 := counts()
	if err := errors.Join(err1, err2, err3); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if u.Nils != u.Requests {
		return fmt.Errorf("%s: %d calls found something", name, u.Requests-u.Nils)
	}
	written := float64(min(own-ownBefore, disk-diskBefore)) / float64(u.Requests)
	t.row(name+bytesSuffix, "", "", whole(written), "", t.check(name+bytesSuffix, written, m))
	return nil
}

// idleBytes is the mark for the bytes that a BRPOP writes if it finds nothing: a tenth of what it writes with synced
// log entries of its own.
const idleBytes = 660

func (b *bench) idleTimeout() time.Duration { return b.duration(idleTimeout, 100*time.Millisecond) }

// idleLoad spreads its calls evenly over time like independent workers: calls that came together would share their
// writes.
func (b *bench) idleLoad() load.Load {
	clients := b.count(idleClients, 10)
	timeout := b.idleTimeout().Seconds()
	// A client calls again shortly after its timeout, so that no call queues behind another.
	return load.Load{
		Conns:    clients,
		Requests: 2 * clients,
		Rate:     float64(clients) / (1.05 * timeout),
		Request:  load.Call(load.Every(idleQueues), "BRPOP", "queue:#", fixed(timeout, 3)),
	}
}
