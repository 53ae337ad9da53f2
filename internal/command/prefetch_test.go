package command

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// slowDisk delays each read of a table, and counts the concurrent ones.
type slowDisk struct {
	vfs.FS
	late       time.Duration
	now, worst atomic.Int32
	patient    atomic.Bool // reads take longer until two have overlapped, since the other readers may be slow to start
}

func (d *slowDisk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, ".sst") {
		return f, err
	}
	return slowTable{f, d}, nil
}

type slowTable struct {
	vfs.File
	disk *slowDisk
}

func (t slowTable) ReadAt(p []byte, at int64) (int, error) {
	now := t.disk.now.Add(1)
	defer t.disk.now.Add(-1)
	for worst := t.disk.worst.Load(); now > worst &&
		!t.disk.worst.CompareAndSwap(worst, now); worst = t.disk.worst.Load() {
	}
	time.Sleep(t.disk.late)
	for i := 0; i < 100 && t.disk.patient.Load() && t.disk.worst.Load() < 2; i++ {
		time.Sleep(time.Millisecond)
	}
	return t.File.ReadAt(p, at)
}

// coldPipeline returns a pipeline with a state machine on a slow disk and an empty cache. The caller has to
// close it.
func coldPipeline(t testing.TB, fs vfs.FS, late time.Duration, looks bool) (*pipeline, *slowDisk) {
	t.Helper()
	table, err := NewTable()
	if err != nil {
		t.Fatal(err)
	}
	disk, start := &slowDisk{FS: fs, late: late}, time.Now()
	// The state is small: with more room for blocks, all of it would soon be in memory.
	o := fsm.Options{
		FS:              disk,
		Dir:             "state",
		CacheBytes:      32 << 20,
		BlockCacheBytes: 1 << 10,
		MemTableBytes:   64 << 10,
		Exec:            table.Exec,
		NoCompactions:   true,
		Logger:          quiet{},
		Clock:           func() int64 { return int64(time.Since(start)) },
	}
	if looks {
		o.Prefetcher = table.Prefetches
	}
	state, err := fsm.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	p := &pipeline{m: state}
	p.entries[0].Index = state.Applied().Index
	return p, disk
}

// coldKeys is the number of keys, and of elements of each collection, on the disk.
const coldKeys = 6400

// coldState returns a file system with a closed state.
func coldState(t testing.TB) *vfs.MemFS {
	t.Helper()
	fs := vfs.NewCrashableMem() // which can be copied
	table, err := NewTable()
	if err != nil {
		t.Fatal(err)
	}
	state, err := fsm.Open(fsm.Options{
		FS:            fs,
		Dir:           "state",
		CacheBytes:    64 << 20,
		Exec:          table.Exec,
		NoCompactions: true,
		Logger:        quiet{},
	})
	if err != nil {
		t.Fatal(err)
	}
	p := &pipeline{m: state}
	for round := range coldKeys / benchDepth {
		for _, line := range []string{
			"SET key:%d 1", "HSET hash field:%d 1", "SADD set member:%d", "ZADD zset %[1]d member:%[1]d",
		} {
			p.useCold(line, round)
			p.apply(t)
		}
	}
	if err := state.Close(); err != nil {
		t.Fatal(err)
	}
	return fs
}

// coldLines are calls whose rows or elements are only on the disk. Each call gets another number.
var coldLines = []string{
	"INCR key:%d", "SET key:%d $", "DEL key:%d", "EVAL return{redis.call('incr',KEYS[1])} 1 key:%d",
	"HSET hash field:%d 2", "HDEL hash field:%d", "HINCRBY hash field:%d 1", "SADD set member:%d", "SREM set member:%d",
	"ZADD zset 5000 member:%d", "ZINCRBY zset 300 member:%d", "ZREM zset member:%d",
}

// useCold fills the pipeline with calls that have numbers of their own, from all over the range.
// coldKeys/benchDepth rounds have all numbers.
func (p *pipeline) useCold(line string, round int) {
	p.use(false, "PING")
	for i := range p.request.Calls {
		p.request.Calls[i].Args = words(fmt.Sprintf(line, (round*benchDepth+i)*2017%coldKeys))
	}
}

// Calls that need data from a slow disk must read it concurrently.
func TestColdCallsReadAtOnce(t *testing.T) {
	tier.E2E(t)
	fs := coldState(t)
	for _, line := range coldLines {
		own := fs.CrashClone(vfs.CrashCloneCfg{})
		t.Run(line, func(t *testing.T) {
			t.Parallel()
			p, disk := coldPipeline(t, own, time.Millisecond/4, true)
			defer p.m.Close()
			nodetest.Eventually(t, "Pebble has read each table in the background", func() bool {
				return p.m.EngineMetrics().Table.InitialStatsCollectionComplete
			})
			for round := range 2 {
				disk.worst.Store(0)
				disk.patient.Store(true)
				p.useCold(line, round)
				p.apply(t)
				if worst := disk.worst.Load(); worst < 2 {
					t.Fatalf("round %d: %d reads at once", round, worst)
				}
			}
		})
	}
}

// Pops from a cold sorted set must read the pages of the next members concurrently.
func TestColdPopsReadAtOnce(t *testing.T) {
	tier.E2E(t)
	for _, line := range []string{"ZPOPMIN zset", "ZPOPMAX zset", "ZMPOP 1 zset MAX"} {
		p, disk := coldPipeline(t, coldState(t), time.Millisecond/4, false)
		nodetest.Eventually(t, "Pebble has read each table in the background", func() bool {
			return p.m.EngineMetrics().Table.InitialStatsCollectionComplete
		})
		disk.worst.Store(0)
		p.use(false, line)
		p.apply(t)
		if disk.worst.Load() < 2 {
			t.Errorf("%s reads one page at a time", line)
		}
		p.check(t, p.m.Close())
	}
}

// A call that builds a value in the log must find its sources in memory, and must not load more than it needs.
func TestSourcesAreLoadedBeforeTheLog(t *testing.T) {
	tier.E2E(t)
	fs := coldState(t)
	table, err := NewTable()
	if err != nil {
		t.Fatal(err)
	}
	// lookups returns the engine lookups of loading a call, and of applying it after the other lines.
	lookups := func(line string, before ...string) (loading, applying uint64) {
		p, _ := coldPipeline(t, fs.CrashClone(vfs.CrashCloneCfg{}), time.Millisecond/4, true)
		for _, next := range append(before, line) {
			args := words(next)
			p.use(false, next).request.Calls = []fsm.Call{table.Find(args).CallOf(0, args)}
			start := p.m.Stats().Reads.Lookups
			p.m.Load(&p.request, p.request.Calls)
			loading = p.m.Stats().Reads.Lookups - start
			p.apply(t)
			applying = p.m.Stats().Reads.Lookups - start - loading
		}
		p.check(t, p.m.Close())
		return loading, applying
	}
	const few = 5 // the keys, and the path to one leaf
	for _, line := range []string{
		"COPY hash to", "MOVE zset 1", "SUNIONSTORE to set", "SDIFFSTORE to set missing", "ZUNIONSTORE to 2 zset set",
		"ZRANGESTORE to zset 0 -1", "SORT set ALPHA STORE to",
	} {
		_, cold := lookups(line)
		_, warm := lookups(line, "COPY hash a", "COPY set b", "COPY zset c")
		if cold > warm+few {
			t.Errorf("%s: the applier made %d lookups, but only %d with cached sources", line, cold, warm)
		}
	}
	for _, line := range []string{"ZRANGESTORE to zset 0 9", "SORT set ALPHA"} {
		if loading, _ := lookups(line); loading > few {
			t.Errorf("%s: %d rows were loaded", line, loading)
		}
	}
}

// BenchmarkCold executes such calls on a disk that needs about 300 us for a read.
func BenchmarkCold(b *testing.B) {
	const rounds = 50
	fs := coldState(b)
	for _, line := range []string{"INCR key:%d", "ZADD zset 5000 member:%d"} {
		for _, looks := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/ahead=%v", line[:4], looks), func(b *testing.B) {
				for b.Loop() {
					b.StopTimer()
					p, _ := coldPipeline(b, fs, 300*time.Microsecond, looks)
					b.StartTimer()
					for round := range rounds {
						p.useCold(line, round)
						p.apply(b)
					}
					b.StopTimer()
					p.check(b, p.m.Close())
					b.StartTimer()
				}
				b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*rounds*benchDepth), "us/call")
			})
		}
	}
}
