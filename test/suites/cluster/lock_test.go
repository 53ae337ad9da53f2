package cluster_test

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// holderVariable passes the addresses of the nodes to a process of this program that runs as a lock holder.
const holderVariable = "REDOUBT_TEST_HOLDER"

// lockMillis is the lifetime of a lock without renewal, in milliseconds.
const lockMillis = "700"

// holder takes the lock whenever it is free. Then it writes to the guarded resource until it finds a write
// with a higher token there. It never checks whether it still holds the lock, since a holder that was paused
// can't know. See docs/guides/use-a-fenced-lock.md.
type holder struct {
	addrs    []string
	name     string
	c        *nodetest.Conn
	acquired int
}

// holdLocks is the main function of a holder process, which ends when its standard input does. It prints
// "wrote <token> <number>" after each write and "fenced <token>" when another holder has taken over.
func holdLocks(addrs []string, name string) {
	go func() {
		_, _ = bufio.NewReader(os.Stdin).ReadByte()
		os.Exit(0)
	}()
	h := &holder{addrs: addrs, name: name}
	for {
		if token := h.acquire(); token != 0 {
			h.work(token)
		}
	}
}

// ask sends a command over the current connection, or over a new one to a random node. After an error ok is
// false, and the next call reconnects.
func (h *holder) ask(args ...string) (reply any, ok bool) {
	if h.c == nil {
		var err error
		if h.c, err = nodetest.Dial(h.addrs[rand.IntN(len(h.addrs))]); err != nil {
			h.c = nil
			time.Sleep(time.Millisecond)
			return nil, false
		}
	}
	reply, err := h.c.Do(args...)
	if err != nil {
		h.c.Close()
		h.c = nil
	}
	return reply, err == nil
}

// owner returns the value of the lock, which is unique for each attempt to take it.
func (h *holder) owner() string { return fmt.Sprintf("%s/%d", h.name, h.acquired) }

// acquire returns the fencing token of the lock, or 0 if another holder has it.
func (h *holder) acquire() int {
	h.acquired++
	if reply, ok := h.ask("SET", "lock", h.owner(), "NX", "PX", lockMillis); ok && reply == nil {
		time.Sleep(10 * time.Millisecond)
		return 0
	}
	for { // the lock is taken, or the outcome of the SET is unknown
		if reply, ok := h.ask("VERSION", "lock", "IFEQ", h.owner()); ok {
			token, _ := reply.(int)
			return token
		}
	}
}

// work writes until it is fenced. Each value consists of the token and a number that grows by one.
func (h *holder) work(token int) {
	value := h.read()
	for {
		last, number := parseResource(value)
		if last > token {
			break
		}
		next := fmt.Sprintf("%d %d", token, number+1)
		if !h.replace(value, next) {
			value = h.read()
			if strings.HasPrefix(value, strconv.Itoa(token)+" ") {
				panic("somebody else has written with this token: " + value)
			}
			continue
		}
		fmt.Println("wrote", next)
		value = next
		h.ask("SET", "lock", h.owner(), "IFEQ", h.owner(), "PX", lockMillis)
		time.Sleep(5 * time.Millisecond)
	}
	fmt.Println("fenced", token)
	h.ask("DELEX", "lock", "IFEQ", h.owner())
}

func (h *holder) read() string {
	for {
		if reply, ok := h.ask("GET", "resource"); ok {
			value, _ := reply.(string)
			return value
		}
	}
}

// replace replaces the value of the resource if it is still old, and says whether it did. It can safely
// retry, because every value is unique.
func (h *holder) replace(old, value string) bool {
	args := []string{"SET", "resource", value, "IFEQ", old}
	if old == "" {
		args = []string{"SET", "resource", value, "NX"}
	}
	for {
		reply, ok := h.ask(args...)
		if ok && reply != nil {
			return true
		}
		if now := h.read(); now == value || now != old {
			return now == value
		}
	}
}

// parseResource returns the token and the number of a value, or zeros for the empty value at the start.
func parseResource(value string) (token, number int) {
	if value != "" {
		if _, err := fmt.Sscanf(value, "%d %d", &token, &number); err != nil {
			panic(err)
		}
	}
	return token, number
}

// holderProcess is a running holder process.
type holderProcess struct {
	cmd *exec.Cmd

	mu     sync.Mutex
	writes [][2]int // token and number
	fenced map[int]bool
}

func startHolder(t *testing.T, c harness.Nodes, name string) *holderProcess {
	t.Helper()
	h := &holderProcess{cmd: exec.Command(os.Args[0], name), fenced: map[int]bool{}}
	var addrs []string
	for _, p := range c {
		addrs = append(addrs, p.Addr)
	}
	h.cmd.Env = append(os.Environ(), holderVariable+"="+strings.Join(addrs, ","))
	h.cmd.Stderr = os.Stderr
	stdin, err := h.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := h.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := h.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	read := make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			h.note(lines.Text())
		}
	}()
	t.Cleanup(func() {
		stdin.Close()
		_ = h.cmd.Process.Kill()
		<-read
		_ = h.cmd.Wait()
	})
	return h
}

func (h *holderProcess) note(line string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var token, number int
	if n, _ := fmt.Sscanf(line, "wrote %d %d", &token, &number); n == 2 {
		h.writes = append(h.writes, [2]int{token, number})
	} else if n, _ := fmt.Sscanf(line, "fenced %d", &token); n == 1 {
		h.fenced[token] = true
	}
}

// newest returns the token of the last write, or 0.
func (h *holderProcess) newest() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.writes) == 0 {
		return 0
	}
	return h.writes[len(h.writes)-1][0]
}

func (h *holderProcess) isFenced(token int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.fenced[token]
}

// TestFencedLock pauses each lock holder until another has taken the lock, and kills leaders meanwhile.
// Writes of the paused holder must be refused when it continues.
func TestFencedLock(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	var all holders
	for i := range 3 {
		all = append(all, startHolder(t, c, fmt.Sprintf("holder %d", i)))
	}
	before := 0
	for round := range 4 {
		var h *holderProcess
		var token int
		nodetest.Eventually(t, "a new holder", func() bool {
			h, token = all.latest()
			return token > before
		})
		if err := h.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		if round%2 == 1 {
			p := c.Leader(t)
			p.Kill()
			p.Start()
		}
		nodetest.Eventually(t, "the next holder", func() bool {
			next, n := all.latest()
			return next != h && n > token
		})
		if err := h.cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		nodetest.Eventually(t, "the holder that was stopped is fenced", func() bool { return h.isFenced(token) })
		before = token
	}
	all.check(t)
}

// holders are the processes that compete for a lock.
type holders []*holderProcess

// latest returns the holder that wrote with the highest token.
func (all holders) latest() (h *holderProcess, token int) {
	for _, o := range all {
		if n := o.newest(); n > token {
			h, token = o, n
		}
	}
	return h, token
}

// check checks that tokens never decrease from one write to the next, and returns the number of tokens.
func (all holders) check(t *testing.T) (tokens int) {
	t.Helper()
	var writes [][2]int
	for _, h := range all {
		h.mu.Lock()
		writes = append(writes, h.writes...)
		h.mu.Unlock()
	}
	slices.SortFunc(writes, func(a, b [2]int) int { return a[1] - b[1] })
	seen := map[int]bool{}
	for i, w := range writes {
		seen[w[0]] = true
		if i > 0 && (w[0] < writes[i-1][0] || w[1] == writes[i-1][1]) {
			t.Errorf("write %d with token %d after write %d with token %d", w[1], w[0], writes[i-1][1], writes[i-1][0])
		}
	}
	t.Logf("%d writes with %d tokens", len(writes), len(seen))
	return len(seen)
}
