package bounds

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/test/tier"
)

// heapMax is what a request may keep in memory: its changes, what it returns, and buffers of a fixed size.
func heapMax() int64 { return 2*unitBytes() + 3<<19 }

// What an entry may do for each unit of its cost, which stands for 100 ns, and what it may do for nothing.
const (
	rowsPerUnit, freeRows           = 1, 100
	loadedPerUnit, freeLoaded       = 512, 256 << 10
	allocatedPerUnit, freeAllocated = 2048, 2 << 20
	allocatedPerRow                 = 12 << 10 // the blocks that the engine reads, since it has hardly any cache
	timePerUnit, freeTime           = time.Microsecond, 100 * time.Millisecond
)

// TestBounds runs the cases of every command that reaches the state machine. The first tier runs the heaviest case of
// each, on a value of few large elements. The second runs that case in all forms and through a router. The third adds
// the other cases, and values of many small elements.
func TestBounds(t *testing.T) {
	table := newTable(t)
	all := &values{dir: t.TempDir(), exec: table.Exec, made: map[string]*value{}}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // as in measureHeap
	trials, specs := newTrials(t, table, all), executedSpecs(table)
	end := time.Now().Add(*duration)
	if soaks() {
		t.Logf("-bounds.seed %d", *seed)
		rand.New(rand.NewPCG(*seed, 0)).Shuffle(len(specs), func(i, j int) { specs[i], specs[j] = specs[j], specs[i] })
	}
	for _, spec := range specs {
		t.Run(spec.Name, func(t *testing.T) {
			cases := searchCasesOf(spec)
			if spec.Flags&command.Internal != 0 {
				cases = append(cases, internalCasesOf(t, spec)...)
			} else if !usesIndexes(spec) {
				cases = append(cases, trials.choose(t, spec)...)
			} else if cases == nil {
				t.Fatal("the command has no call in searchCases")
			}
			for i, c := range cases {
				for j, s := range shapes() {
					first := i == 0 && s.name == "large"
					if !soaks() && !tier.Pick(first, first, !c.variant || i%2 == j) {
						continue
					}
					if soaks() && time.Now().After(end) {
						t.Skip("the time is over")
					}
					t.Run(c.kind.name+"-"+s.name, func(t *testing.T) {
						r := run{T: t, table: table, spec: spec, testCase: c, value: all.get(t, c.kind, s)}
						slow := s.name == "small" && i > 0 && !c.isLight()
						r.inForms(i/2, tier.Pick(true, false, c.variant || slow) && !soaks())
					})
					if c.isRouted(s) && (soaks() || tier.Pick(false, true, true)) {
						t.Run(c.kind.name+"-"+s.name+"-routed", func(t *testing.T) {
							r := run{
								T:        t,
								table:    table,
								spec:     spec,
								testCase: c,
								value:    all.get(t, c.kind, s),
							}
							r.throughRouter()
						})
					}
				}
			}
		})
	}
}

func soaks() bool { return *duration > 0 }

// executedSpecs returns the commands and subcommands that the state machine executes.
func executedSpecs(table *command.Table) (specs []*command.Spec) {
	for _, spec := range slices.Concat(table.All(), table.Internal()) {
		specs = append(specs, spec)
		for i := range spec.Sub {
			specs = append(specs, &spec.Sub[i])
		}
	}
	return slices.DeleteFunc(specs, func(spec *command.Spec) bool { return spec.Run == nil })
}

// run is a case on a large value.
type run struct {
	*testing.T
	table    *command.Table
	spec     *command.Spec
	testCase *testCase
	value    *value
	light    bool // the calls probably allocate less than they may keep
}

// usage is what a node has taken for a request.
type usage struct {
	heapUse
	fsm.Work
	// Until the replies are written: the time of the processor, and the bytes that were allocated.
	time  time.Duration
	churn int64

	who     string
	logged  bool
	hash    uint64 // of the state afterwards
	failure string // the first error among the replies
}

// inForms runs the case in all forms that it may have. With onlyOne, it takes turns with other cases.
func (r *run) inForms(turn int, onlyOne bool) {
	allowed := slices.DeleteFunc(slices.Clone(forms), func(f form) bool { return !f.allows(r.spec, r.testCase) })
	compared, repeats := false, 1
	r.light = r.testCase.isLight()
	for i, f := range allowed {
		if onlyOne && i != turn%len(allowed) {
			continue
		}
		calls := 1
		if f.repeats {
			calls = repeats
		}
		answering := r.measure(f, calls, true)
		if i == 0 { // many small calls must not add up to more than a large one may take
			repeats = int(max(min(int64(shapes()[1].count), 8*valueBytes()/(answering.allocated+1)), 1))
			r.light = answering.allocated*int64(repeats) < heapMax()
		}
		if onlyOne || !answering.logged || f.allAnswer || r.spec.Flags&command.ReadOnly != 0 || compared && !soaks() {
			continue
		}
		compared = true
		if other := r.measure(f, calls, false); other.hash != answering.hash || other.Cost != answering.Cost {
			r.Errorf("%s, %s: the node that answers has cost %d and hash %x, another one %d and %x",
				r.testCase.template, f.name,
				answering.Cost, answering.hash, other.Cost, other.hash)
		}
	}
}

// measure executes calls, and checks what that takes.
func (r *run) measure(f form, count int, answers bool) usage {
	meter := measureHeap
	if r.light {
		meter = countAllocations
	}
	u := r.measureBy(meter, f, count, answers)
	if r.light && u.allocated > heapMax() {
		u = r.measureBy(measureHeap, f, count, answers)
	}
	r.check(u)
	return u
}

// measureBy executes calls on a new replica.
func (r *run) measureBy(meter func(limit int64, run func()) heapUse, f form, count int, answers bool) (u usage) {
	node := r.value.open(r, tight(r.table.Exec))
	defer node.remove()
	for _, before := range r.testCase.before {
		node.mustDo(r.value.call(node, before, 0)...)
		node.now += 10
	}
	var calls [][][]byte
	for size := int64(0); len(calls) < count && size < requestBytes()/2; size += sizeOf(calls[len(calls)-1]) {
		calls = append(calls,
			r.value.callWithin(node, r.testCase.template, len(calls), cmp.Or(f.wordsMax, math.MaxInt)))
	}
	req := f.request(r.spec, calls)
	entry := node.entry(req, answers)
	if soaks() { // for cpuTime; it makes each collection wait for the system's scheduler
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
	}
	u.heapUse = meter(heapMax(), func() {
		begun, before := cpuTime(r), allocatedBytes()
		u.logged = r.execute(node, req, entry, answers)
		u.time, u.churn = cpuTime(r)-begun, allocatedBytes()-before
		u.failure = failureOf(req)
		new(client).take(r, req.Replies...)
	})
	if u.logged {
		u.Work = node.LastWork()
		u.hash, _ = node.Hash(entry[0].Index)
	}
	u.who = fmt.Sprintf("%s, %s of %d", r.testCase.template, f.name, len(calls))
	if !answers {
		u.who += ", on another node"
	}
	return u
}

// execute does with a request what a node does, and reports whether it has applied the entry.
func (r *run) execute(node *replica, req *fsm.Request, entry []fsm.Entry, answers bool) (logged bool) {
	switch first := req.Calls[0]; {
	case first.Read:
		_, err := node.Read(req, 0)
		must(r, err)
		return false
	case first.Makes && answers:
		draft, err := node.Draft(req, func(int, [][]byte) error { return nil })
		if err == fsm.ErrDraftPages {
			draft, err = node.Draft(req, nil)
		}
		must(r, err)
		if draft != nil {
			req.Replies = []resp.Reply{draft.Reply}
			return false
		}
	}
	must(r, node.Apply(entry))
	return true
}

// failureOf returns the first error among the replies to a request, and among those that a script returns.
func failureOf(req *fsm.Request) string {
	if req.Refusal.IsError() {
		return req.Refusal.Text
	}
	for _, reply := range req.Replies {
		if len(reply.Elems) > 0 {
			reply = reply.Elems[0]
		}
		if reply.IsError() {
			return reply.Text
		}
	}
	return ""
}

// check holds a usage against the bounds.
func (r *run) check(u usage) {
	cost := u.Cost + u.ReadCost
	figures := fmt.Sprintf("heap %d KB, allocated %d KB, cost %d, %d rows, loaded %d KB, %v %.60s",
		u.peak>>10, u.churn>>10, cost,
		u.Rows, u.LoadedBytes>>10, u.time.Round(time.Millisecond), u.failure)
	var faults []string
	for _, rule := range []struct {
		broken bool
		fault  string
	}{
		{u.peak > heapMax(), "keeps too much memory"},
		{max(u.Cost, u.ReadCost) > unitCost()+unitCost()/4, "costs more than the bound"},
		{u.failure != "" && r.testCase.mustNotFail, "is refused"},
		{u.logged && u.Rows > freeRows+rowsPerUnit*cost, "touches more rows than it pays for"},
		{u.logged && u.LoadedBytes > freeLoaded+loadedPerUnit*cost, "loads more bytes than it pays for"},
		{u.logged && u.churn > freeAllocated+allocatedPerUnit*cost+allocatedPerRow*u.Rows,
			"allocates more than it pays for"},
		{u.logged && soaks() && u.time > freeTime+timePerUnit*time.Duration(cost), "takes longer than it pays for"},
	} {
		if rule.broken {
			faults = append(faults, rule.fault)
		}
	}
	if faults != nil {
		r.Errorf("%s: %q: %s", u.who, faults, figures)
	} else if testing.Verbose() {
		r.Logf("%s: %s", u.who, figures)
	}
}

// cpuTime returns that of the thread, which leaves the collector out, if the test checks it, and else that of the
// process.
func cpuTime(t testing.TB) time.Duration {
	var now unix.Timespec
	clock := int32(unix.CLOCK_PROCESS_CPUTIME_ID)
	if soaks() {
		clock = unix.CLOCK_THREAD_CPUTIME_ID
	}
	must(t, unix.ClockGettime(clock, &now))
	return time.Duration(now.Nano())
}
