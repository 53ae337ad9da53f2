package info

import (
	"fmt"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"strings"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/monitoring/stats"
	"redoubt/server/internal/socket/connection"
)

// infoMemory reports the data set size in Redis's used-memory fields. That size is what maxmemory limits, and it is the
// same on all nodes. The other fields describe process memory. They are listed in docs/reference/settings.md.
func infoMemory(t *infoText) {
	m := t.Engine.Memory()
	t.sample.Status.FSM.Memory = m // current even if the rest of the status is outdated
	used := m.DataBytes
	process := stats.ReadMemory()
	heap, resident := process.Heap, process.Resident
	peak := t.Recorder.Stats.NotePeak(used)
	t.metrics("used_memory")
	t.line("used_memory_human", human(used))
	t.line("used_memory_rss", resident)
	t.line("used_memory_rss_human", human(resident))
	t.line("used_memory_peak", peak)
	t.line("used_memory_peak_human", human(peak))
	t.line("used_memory_peak_perc", percent(used, peak))
	t.lines(0, "used_memory_overhead", "used_memory_startup")
	t.line("used_memory_dataset", used)
	t.line("used_memory_dataset_perc", "100.00%")
	t.line("allocator_allocated", heap)
	t.line("allocator_active", process.Spans)
	t.line("allocator_resident", resident)
	t.line("total_system_memory", systemMemory())
	t.line("total_system_memory_human", human(systemMemory()))
	t.lines(0, "used_memory_lua", "used_memory_vm_eval", "used_memory_vm_functions", "used_memory_vm_total")
	t.lines("0B", "used_memory_lua_human", "used_memory_vm_total_human")
	t.line("used_memory_heap", heap)
	t.line("used_memory_heap_human", human(heap))
	t.metrics("mem_clients_requests")
	t.line("mem_clients_replies", t.Resources.Limits.Budget.Taken(connection.Replies))
	t.metrics("mem_clients_normal")
	if p, err := t.CountPrograms(true); err == nil {
		t.sample.Server.Programs = p
		t.sample.Server.HasPrograms = true
		t.metrics("number_of_cached_scripts", "number_of_functions", "number_of_libraries")
		t.line("used_memory_scripts_eval", p.ScriptBytes)
		t.line("used_memory_functions", p.LibraryBytes)
		t.metrics("used_memory_scripts")
		t.line("used_memory_scripts_human", human(p.ScriptBytes+p.LibraryBytes))
	}
	t.metrics("maxmemory")
	t.line("maxmemory_human", human(m.MaxMemory))
	policy := m.Policy
	if m.LimitsDatabases() { // libraries check whether their own keys may be evicted
		policy = m.Database(t.client.DB()).Policy
	}
	t.line("maxmemory_policy", policy)
	t.line("allocator_frag_ratio", ratio(process.Spans, heap))
	t.line("allocator_frag_bytes", process.Spans-heap)
	t.line("allocator_rss_ratio", ratio(resident, process.Spans))
	t.line("allocator_rss_bytes", resident-process.Spans)
	t.line("rss_overhead_ratio", "1.00")
	t.line("rss_overhead_bytes", 0)
	t.line("mem_fragmentation_ratio", ratio(resident, heap))
	t.line("mem_fragmentation_bytes", resident-heap)
	t.lines(0, "mem_not_counted_for_evict", "mem_replication_backlog", "mem_total_replication_buffers",
		"mem_clients_slaves", "mem_cluster_links", "mem_aof_buffer")
	t.line("mem_allocator", "go")
	// deleted values are not freed later
	t.lines(0, "active_defrag_running", "lazyfree_pending_objects", "lazyfreed_objects")
}

// systemMemory returns the machine's total memory in bytes, or 0 on non-Linux systems.
var systemMemory = sync.OnceValue(func() int64 {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0
	}
	var kilobytes int64
	if _, err := fmt.Sscanf(string(text), "MemTotal: %d kB", &kilobytes); err != nil {
		return 0
	}
	return kilobytes << 10
})

func ratio(part, whole int64) string {
	return fmt.Sprintf("%.2f", float64(part)/float64(max(whole, 1)))
}

// percent formats a part of a whole as Redis does.
func percent(part, whole int64) string {
	return fmt.Sprintf("%.2f%%", 100*float64(part)/float64(max(whole, 1)))
}

// human formats bytes as Redis does.
func human(n int64) string {
	units := []string{"K", "M", "G", "T", "P"}
	if n < 1024 {
		return fmt.Sprintf("%dB", n)
	}
	v := float64(n) / 1024
	for v >= 1024 && len(units) > 1 {
		v /= 1024
		units = units[1:]
	}
	return fmt.Sprintf("%.2f%s", v, units[0])
}

// The per-key and per-TTL overheads in the data set, in bytes.
const (
	keyOverhead    = 22
	expiryOverhead = 29
)

// memoryStats returns Redis's fields. The allocator fields describe process memory, and the rest the data set.
func (f *Family) memoryStats(Client, [][]byte) resp.Reply {
	m := f.Engine.Memory()
	peak := f.Recorder.Stats.NotePeak(m.DataBytes)
	programs, _ := f.CountPrograms(true)
	keys, clients := int64(0), f.Resources.ClientBytes()
	overhead := clients + programs.ScriptBytes + programs.LibraryBytes
	var pairs, dbs []resp.Reply
	for db, count := range f.Engine.Status().FSM.DB {
		if count.Keys == 0 {
			continue
		}
		keys += count.Keys
		dbs = append(dbs, resp.NewBulkString(fmt.Sprintf("db.%d", db)), resp.NewMap([]resp.Reply{
			resp.NewBulkString("overhead.hashtable.main"), resp.NewInt(keyOverhead * count.Keys),
			resp.NewBulkString("overhead.hashtable.expires"), resp.NewInt(expiryOverhead * count.Expires),
			resp.NewBulkString("overhead.hashtable.slot-to-keys"), resp.NewInt(0),
		}))
	}
	number := func(name string, n int64) { pairs = append(pairs, resp.NewBulkString(name), resp.NewInt(n)) }
	float := func(name string, f float64) { pairs = append(pairs, resp.NewBulkString(name), resp.NewDouble(f)) }
	part := func(n, of int64) float64 { return float64(n) / float64(max(of, 1)) }
	number("peak.allocated", peak)
	number("total.allocated", m.DataBytes)
	number("startup.allocated", 0)
	number("replication.backlog", 0) // the log is on disk
	number("clients.slaves", 0)
	number("clients.normal", clients)
	number("cluster.links", 0)
	number("aof.buffer", 0)
	number("lua.caches", programs.ScriptBytes)
	number("functions.caches", programs.LibraryBytes)
	pairs = append(pairs, dbs...)
	number("overhead.total", overhead)
	number("keys.count", keys)
	number("keys.bytes-per-key", m.DataBytes/max(keys, 1))
	number("dataset.bytes", m.DataBytes)
	float("dataset.percentage", 100*part(m.DataBytes, m.DataBytes))
	float("peak.percentage", 100*part(m.DataBytes, peak))
	process := stats.ReadMemory()
	used, active := process.Heap, process.Spans
	resident := process.Resident
	heap := active + stats.RuntimeMetric("/memory/classes/heap/free:bytes") // heap memory obtained from the OS
	number("allocator.allocated", used)
	number("allocator.active", active)
	number("allocator.resident", heap)
	float("allocator-fragmentation.ratio", part(active, used))
	number("allocator-fragmentation.bytes", active-used)
	float("allocator-rss.ratio", part(heap, active))
	number("allocator-rss.bytes", heap-active)
	float("rss-overhead.ratio", part(resident, heap))
	number("rss-overhead.bytes", resident-heap)
	float("fragmentation", part(resident, used))
	number("fragmentation.bytes", resident-used)
	return resp.NewMap(pairs)
}

// Limits above which MEMORY DOCTOR reports something.
const (
	doctorPeak    = 1.5       // ratio of peak to current data set size
	doctorSmall   = 5 << 20   // bytes; smaller peaks are ignored
	doctorClient  = 200 << 10 // average bytes per client
	doctorScripts = 1000
)

// memoryDoctor reports unusual memory usage and suggests remedies.
func (f *Family) memoryDoctor(Client, [][]byte) resp.Reply {
	m := f.Engine.Memory()
	peak := f.Recorder.Stats.NotePeak(m.DataBytes)
	clients := f.Resources.ClientBytes()
	var text strings.Builder
	say := func(when bool, format string, args ...any) {
		if when {
			fmt.Fprintf(&text, "- "+format+"\n", args...)
		}
	}
	say(command.IsOutOfMemory(m),
		"The data set (%d bytes) exceeds maxmemory and the policy %s finds nothing to evict, so writes are rejected. "+
			"Delete data, raise maxmemory, or choose a policy that evicts.", m.DataBytes, m.Policy)
	say(m.Over() && m.Evictable, "The data set (%d bytes) exceeds maxmemory, so keys are being evicted.", m.DataBytes)
	for db := range fsm.Databases {
		d := m.Database(db)
		say(command.IsOutOfMemory(d),
			"Database %d (%d bytes) exceeds db%d-maxmemory and the policy %s finds nothing to evict, so writes to it "+
				"are rejected.", db, d.DataBytes, db, d.Policy)
	}
	say(peak > doctorSmall && float64(peak) > doctorPeak*float64(m.DataBytes),
		"The data set has shrunk from %s to %s. Compaction will reclaim the disk space.",
		human(peak), human(m.DataBytes))
	count := max(int64(f.Clients().Count), 1)
	say(clients/count > doctorClient,
		"%d clients use %s. Some send large requests or do not read their replies: see tot-mem and omem in "+
			"CLIENT LIST.", count, human(clients))
	waiting := f.Resources.Limits.Budget.Waiting()
	say(waiting > 0, "%d clients are waiting for memory. Raise maxmemory-clients if the machine has room.", waiting)
	process := stats.ReadMemory()
	used, resident := process.Heap, process.Resident
	say(used > doctorSmall && resident-used > resident/2,
		"More than half of this process's %s is free, and kept for future allocations. MEMORY PURGE returns it to "+
			"the system.", human(resident))
	if p, err := f.CountPrograms(true); err == nil {
		say(p.Scripts > doctorScripts,
			"%d scripts are stored on every node. Instead of generating a script for each call, pass what varies in "+
				"KEYS and ARGV. SCRIPT FLUSH deletes the scripts.", p.Scripts)
	}
	if text.Len() == 0 {
		return resp.NewVerbatim("txt", "This node's memory use is normal, and the data set is within its limit.\n")
	}
	return resp.NewVerbatim("txt", text.String())
}

// memoryMallocStats lists the Go runtime's memory metrics.
func memoryMallocStats(Client, [][]byte) resp.Reply {
	var out strings.Builder
	for _, d := range metrics.All() {
		if d.Kind == metrics.KindUint64 && strings.HasPrefix(d.Name, "/memory/") {
			fmt.Fprintf(&out, "%s %d\n", d.Name, stats.RuntimeMetric(d.Name))
		}
	}
	return resp.NewVerbatim("txt", out.String())
}

func memoryPurge(Client, [][]byte) resp.Reply {
	debug.FreeOSMemory()
	return resp.OK
}
