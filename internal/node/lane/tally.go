package lane

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/command"
)

const (
	periods = 15 // in load.Window
	period  = load.Window / periods
	// usagesMax is the number of entries from which a period no longer tells keys and connections apart. It has no room
	// for more than twice as many.
	usagesMax = 256

	// The limits of a report.
	shapesMax, clientsMax = 8, 3
	digestMax             = 8
)

// A usageKey describes similar calls from one connection. The client is unknown if host is empty.
type usageKey struct {
	call   load.Call
	client load.Client
	port   string
}

type usage struct {
	busy            time.Duration
	queued, dropped int
}

func (u usage) plus(more usage) usage {
	return usage{busy: u.busy + more.busy, queued: u.queued + more.queued, dropped: u.dropped + more.dropped}
}

func (l *Lane) describe(req *fsm.Request, c *fsm.Call, logged bool) usageKey {
	return newUsageKey(l.table.Find(c.Args), c, req.Origin, logged)
}

func newUsageKey(spec *command.Spec, c *fsm.Call, origin load.Origin, logged bool) usageKey {
	k := usageKey{call: load.Call{Command: spec.Name, Logged: logged, Key: load.Shorten(spec.FirstKey(c.Args))}}
	if c.Script {
		k.call.Command += " " + scriptName(spec, c.Args[1])
	}
	if origin != nil {
		k.client, k.port = load.ClientOf(origin.Identify())
	}
	return k
}

// scriptName returns printable text that identifies a script or function, and reveals none of its code.
func scriptName(spec *command.Spec, script []byte) string {
	if strings.HasPrefix(spec.Name, "FCALL") {
		return strings.Trim(strconv.QuoteToASCII(load.Shorten(script)), `"`)
	}
	digest, err := hex.DecodeString(string(script[:min(len(script), digestMax)]))
	if err != nil || !strings.HasPrefix(spec.Name, "EVALSHA") {
		sum := sha1.Sum(script)
		digest = sum[:digestMax/2]
	}
	return hex.EncodeToString(digest)
}

// A tally adds up the usage of the last load.Window.
type tally struct {
	mu      sync.Mutex
	dropped uint64 // since the start
	periods [periods]struct {
		number time.Duration
		usages map[usageKey]usage
	}
}

func (t *tally) add(now time.Duration, key usageKey, more usage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dropped += uint64(more.dropped)
	p := &t.periods[now/period%periods]
	if p.usages == nil || p.number != now/period {
		p.number = now / period
		p.usages = map[usageKey]usage{}
	}
	if _, known := p.usages[key]; !known && len(p.usages) >= usagesMax {
		key.call.Key = ""
		key.port = ""
	}
	if before, known := p.usages[key]; known || len(p.usages) < 2*usagesMax {
		p.usages[key] = before.plus(more)
	}
}

func (t *tally) sum(now time.Duration) map[usageKey]usage {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[usageKey]usage{}
	for _, p := range &t.periods {
		if now/period-p.number < periods {
			for key, u := range p.usages {
				all[key] = all[key].plus(u)
			}
		}
	}
	return all
}

// Counts returns the number of requests that are waiting, and of those that were dropped since the start.
func (l *Lane) Counts() (queued, dropped uint64) {
	l.tally.mu.Lock()
	defer l.tally.mu.Unlock()
	return uint64(l.queued.Load()), l.tally.dropped
}

// Report describes the recent load, except for load.Report.Waiting. Writes that are merely large do not count as
// queued, since a bulk load is meant to keep the node busy.
func (l *Lane) Report() (r load.Report) {
	now := l.clock()
	if running := l.applying.Load(); running != nil {
		r.Running = running.usage.call
		r.RunningFor = now - running.begun
	}
	usages := l.tally.sum(now)
	l.mu.Lock()
	for _, f := range l.flows {
		for _, t := range f.waiting {
			if f.class != bulk {
				r.Queued = max(r.Queued, now-t.since)
				usages[t.usage] = usages[t.usage].plus(usage{queued: 1})
			}
		}
	}
	l.mu.Unlock()
	r.Shapes = costliestShapes(usages)
	return r
}

// shapeTotals accumulates a load.Shape.
type shapeTotals struct {
	usage
	keys    map[string]time.Duration
	clients map[load.Client]time.Duration
	ports   map[load.Client]map[string]bool
}

func costliestShapes(usages map[usageKey]usage) (shapes []load.Shape) {
	totals := map[load.Call]*shapeTotals{}
	for key, u := range usages {
		call := load.Call{Command: key.call.Command, Logged: key.call.Logged}
		if totals[call] == nil {
			totals[call] = &shapeTotals{
				keys:    map[string]time.Duration{},
				clients: map[load.Client]time.Duration{},
				ports:   map[load.Client]map[string]bool{},
			}
		}
		totals[call].add(key, u)
	}
	for call, s := range totals {
		shapes = append(shapes, s.shape(call))
	}
	slices.SortFunc(shapes, func(a, b load.Shape) int {
		return cmp.Or(cmp.Compare(b.Busy, a.Busy), cmp.Compare(a.Command, b.Command))
	})
	return shapes[:min(len(shapes), shapesMax)]
}

func (s *shapeTotals) add(key usageKey, u usage) {
	s.usage = s.plus(u)
	if key.call.Key != "" {
		s.keys[key.call.Key] += u.busy
	}
	if key.client.Host == "" {
		return
	}
	s.clients[key.client] += u.busy
	if s.ports[key.client] == nil {
		s.ports[key.client] = map[string]bool{}
	}
	s.ports[key.client][key.port] = true
}

func (s *shapeTotals) shape(call load.Call) load.Shape {
	shape := load.Shape{Call: call, Busy: s.busy, Queued: s.queued, Dropped: s.dropped}
	if keys := costliest(s.keys, 1); len(keys) > 0 {
		shape.Key = keys[0]
	}
	for _, c := range costliest(s.clients, clientsMax) {
		c.Busy, c.Connections = s.clients[c], len(s.ports[c])
		shape.Clients = append(shape.Clients, c)
	}
	return shape
}

func costliest[K comparable](busy map[K]time.Duration, limit int) []K {
	all := slices.SortedFunc(maps.Keys(busy), func(a, b K) int { return cmp.Compare(busy[b], busy[a]) })
	return all[:min(len(all), limit)]
}
