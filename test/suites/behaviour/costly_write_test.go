package behaviour

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// longScript counts as a write of about 15 ms on the fake clock. It increments its second key.
const longScript = "local n = redis.call('INCR', KEYS[2]) for i = 1, 1e6 do end return n"

// A backlog is a pool of workers that keeps a queue of long writes standing, beside a client with cheap ones. Computing
// takes no time on the fake clock, so slow disks make the queue last.
type backlog struct {
	*deployment
	stopping atomic.Bool
	running  sync.WaitGroup
}

const backlogWorkers = 8

func startBacklog(t *testing.T, d *deployment) *backlog {
	b := &backlog{deployment: d}
	for range 4 {
		d.dial(t, 0).must(b.long("pool")...)
	}
	for _, p := range d.nodes() {
		p.Machine().Disk().Slow(250 * time.Millisecond)
	}
	b.repeat(t, "bystander", "INCR", d.key("cheap"))
	for range backlogWorkers {
		b.repeat(t, "culprit", b.long("pool")...)
	}
	t.Cleanup(b.stop)
	time.Sleep(3 * time.Second)
	return b
}

func (b *backlog) long(counter string) []string {
	return []string{"EVAL", longScript, "2", b.key("hot"), b.key(counter)}
}

func (b *backlog) repeat(t *testing.T, name string, call ...string) {
	c := b.dial(t, 0)
	c.must("CLIENT", "SETNAME", name)
	b.running.Go(func() {
		for !b.stopping.Load() {
			if _, err := c.Do(call...); err != nil {
				t.Errorf("%s: %v", name, err)
				return
			}
		}
	})
}

func (b *backlog) stop() {
	b.stopping.Store(true)
	b.running.Wait()
	for _, p := range b.nodes() {
		p.Machine().Disk().Repair()
	}
}

// stat adds up a field of INFO stats over all nodes.
func (b *backlog) stat(name string) (total int) {
	for _, p := range b.nodes() {
		n, _ := strconv.Atoi(infoField(p.MustDo("INFO", "stats"), name))
		total += n
	}
	return total
}

func (c *client) closeWrite() {
	if err := c.Conn.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		c.t.Fatal(err)
	}
}

var backlogShapes = only("each has its own path to the queue", shapeSingle, shapeFollower, shapeRelayed, shapeRouted)

func TestCheapWritesOvertakeCostlyOnes(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		b, c := startBacklog(t, d), d.dial(t, 0)
		before := c.must("INCRBY", d.key("pool"), "0").(int)
		after := c.must("INCRBY", d.key("pool"), "0").(int)
		if queued := b.stat("queued_requests"); after-before > 2 || queued < backlogWorkers-2 {
			t.Errorf("a cheap write has waited for %d long ones, and %d are queued", after-before, queued)
		}

		n := d.key("n")
		c.postAll([]string{"INCR", n}, b.long("n"), []string{"GET", n}, []string{"MULTI"}, b.long("n"), b.long("n"),
			[]string{"EXEC"}, []string{"INCR", n})
		for _, want := range []string{"1", "2", "2", "OK", "QUEUED", "QUEUED", "[3 4]", "5"} {
			c.wantNext(want)
		}
	}, backlogShapes)
}

func TestQueueKeepsWritesOfDepartedClients(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		b := startBacklog(t, d)
		send := func(counter string, first ...[]string) *client {
			c := d.dial(t, 0)
			c.postAll(append(first, b.long(counter), []string{"INCR", d.key(counter)})...)
			return c
		}
		send("forgotten").Close()
		prompt := send("prompt")
		prompt.closeWrite()
		muted := send("muted", []string{"CLIENT", "REPLY", "OFF"})
		late := send("late", []string{"INCR", d.key("earlier")})
		transaction := d.dial(t, 0)
		transaction.postAll([]string{"MULTI"}, b.long("transaction"), []string{"EXEC"})
		single := d.dial(t, 0)
		single.post(b.long("single")...)
		killed := d.dial(t, 0)
		id := fmt.Sprint(killed.must("CLIENT", "ID"))
		killed.post(b.long("killed")...)
		time.Sleep(time.Second)
		d.dial(t, 0).want(1, "CLIENT", "KILL", "ID", id)
		single.post("INCR", d.key("single"))
		single.closeWrite()
		late.post("INCR", d.key("late"))
		late.closeWrite()
		transaction.Close()
		muted.Close()

		for _, want := range []int{1, 1, 2, 3} {
			late.wantNext(want)
		}
		prompt.wantNext(1)
		prompt.wantNext(2)
		b.stop()
		nodetest.Eventually(t, "the queue is empty", func() bool { return b.stat("queued_requests") == 0 })
		time.Sleep(time.Second)
		d.dial(t, 0).want("[2 2 3 2 1 <nil>]",
			"MGET", d.key("forgotten"), d.key("muted"), d.key("late"), d.key("single"), d.key("transaction"),
			d.key("killed"))
		if dropped := b.stat("dropped_requests"); dropped != 1 {
			t.Errorf("%d requests count as dropped", dropped)
		}
	}, backlogShapes)
}

// TestRetriesFillATenthOfTheSlots has a client time out and retry on a new connection, until it is refused.
func TestRetriesFillATenthOfTheSlots(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.configure(t, "maxclients", "100")
		b := &backlog{deployment: d}
		other := d.dial(t, 0)
		for range 4 {
			other.must(b.long("pool")...)
		}
		for _, p := range d.nodes() {
			p.Machine().Disk().Slow(time.Second)
		}
		const tenth, pipelined = 10, 3
		accepted := 0
		for ; ; accepted++ {
			c := d.dial(t, 0)
			c.postAll(slices.Repeat([][]string{b.long("n")}, pipelined)...)
			time.Sleep(100 * time.Millisecond)
			_ = c.Conn.Conn.SetReadDeadline(time.Now().Add(time.Millisecond))
			reply, _ := io.ReadAll(c.Conn.Conn)
			c.Close()
			if strings.HasPrefix(string(reply), "-BUSY") {
				break
			} else if accepted > 3*tenth {
				t.Fatalf("%d departed clients are waiting", accepted)
			}
		}
		if accepted < tenth {
			t.Errorf("refused behind %d departed clients", accepted)
		}
		other.want(1, "INCR", d.key("cheap"))
		b.stop()
		nodetest.Eventually(t, "the backlog has run", func() bool {
			return other.must("INCRBY", d.key("n"), "0").(int) >= accepted*pipelined
		})
		other.must(b.long("pool")...)
	}, backlogShapes)
}

// awaitAlarm returns the INFO line of requests-waiting that has a text, and the node that has raised it.
func awaitAlarm(t *testing.T, d *deployment, text string) (line string, at *nodetest.Process) {
	t.Helper()
	nodetest.Eventually(t, "an alarm says "+text, func() bool {
		for _, at = range d.nodes() {
			for line = range strings.Lines(at.MustDo("INFO", "alarms").(string)) {
				if strings.Contains(line, "name=requests-waiting") && strings.Contains(line, text) {
					return true
				}
			}
		}
		return false
	})
	return line, at
}

func TestAlarmNamesTheClient(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		d.dial(t, 0).must("ACL", "SETUSER", "viewer", "on", ">secret", "+info")
		startBacklog(t, d)
		time.Sleep(25 * time.Second)
		line, at := awaitAlarm(t, d, "culprit")
		if !strings.Contains(line, "EVAL ") || !strings.Contains(line, d.key("hot")) {
			t.Errorf("the alarm is %s", line)
		}
		viewer := dialAddr(t, at.Addr)
		viewer.must("AUTH", "viewer", "secret")
		shown := viewer.must("INFO", "alarms").(string)
		if !strings.Contains(shown, "EVAL ") || strings.Contains(shown, "culprit") || strings.Contains(shown, "hot") {
			t.Errorf("a user without SLOWLOG sees %s", shown)
		}
	}, only("the client reaches the queue directly or through the router", shapeSingle, shapeRouted))
}

func TestAlarmNamesThePause(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		operator, writer := d.dial(t, 0), d.dial(t, 0)
		d.dial(t, 0).post("BLPOP", d.key("jobs"), "0")
		time.Sleep(time.Minute)
		operator.must("CLIENT", "SETNAME", "failover")
		operator.must("CLIENT", "PAUSE", "600000", "WRITE")
		if alarms := infoField(operator.must("INFO", "alarms"), "alarms"); alarms != "0" {
			t.Errorf("a blocked client has raised %s alarms", alarms)
		}
		writer.post("SET", d.key("k"), "v")
		time.Sleep(10 * time.Second)
		if line, _ := awaitAlarm(t, d, "failover"); !strings.Contains(line, "level=critical") {
			t.Errorf("the alarm is %s", line)
		}
		operator.must("CLIENT", "UNPAUSE")
		writer.wantNext("OK")
		nodetest.Eventually(t, "the alarm has cleared", func() bool {
			return infoField(operator.must("INFO", "alarms"), "alarms") == "0"
		})
	}, except("the node that stays behind raises alarms of its own", shapeRelayed))
}
