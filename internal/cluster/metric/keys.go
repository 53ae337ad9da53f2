package metric

import (
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
)

// database is one logical database.
type database struct {
	*fsm.Stats
	index int
}

var (
	databases = source[database]{labels: "db", each: func(s *Sample, add adder[database]) {
		for i := range fsm.Databases {
			add(database{Stats: &s.Status.FSM, index: i}, strconv.Itoa(i))
		}
	}}
	databasesWithKeys = databases.where(func(d database) bool { return d.index == 0 || d.DB[d.index].Keys > 0 })
	databasesInUse    = databases.where(func(d database) bool { return d.index == 0 || d.Use[d.index].InUse })

	// programs is absent until this node has loaded the scripts and functions.
	programs = server.where(func(f *ServerFigures) bool { return f.HasPrograms })
)

// The data set, which is the same on all nodes.
func init() {
	declare(state, "redoubt_data_bytes", "Size of the data set.",
		func(s *fsm.Stats) int64 { return s.Memory.DataBytes }).info("Memory", "used_memory")
	declare(state, "redoubt_data_max_bytes", "Data set size limit (maxmemory), or 0.",
		func(s *fsm.Stats) int64 { return s.Memory.MaxMemory }).info("Memory", "maxmemory")
	declare(state, "redoubt_sessions", "Open sessions for exactly-once retries (SESSION OPEN and ONCE).",
		func(s *fsm.Stats) int64 { return s.Sessions })

	stateCounter("redoubt_keys_expired_total", "Keys deleted on expiry.", "expired_keys",
		func(s *fsm.Stats) uint64 { return s.ExpiredKeys })
	stateCounter("redoubt_keys_evicted_total", "Keys evicted because the data set or a database was full.",
		"evicted_keys", func(s *fsm.Stats) uint64 { return s.EvictedKeys })
	stateCounter(infoOnly, "", "expired_subkeys", func(s *fsm.Stats) uint64 { return s.ExpiredFields })
	stateCounter(infoOnly, "", "keyspace_hits", func(s *fsm.Stats) uint64 { return s.KeyHits })
	stateCounter(infoOnly, "", "keyspace_misses", func(s *fsm.Stats) uint64 { return s.KeyMisses })
	timed(nodeinfo.EventExpire, shortTimes, "redoubt_expire_cycle_duration_seconds",
		"Duration of the leader's active expiry cycles.")
	timed(nodeinfo.EventEvict, shortTimes, "redoubt_eviction_cycle_duration_seconds",
		"Duration of the leader's eviction cycles.")

	declare(databasesWithKeys, "redoubt_keys", "Keys in a database.",
		func(d database) int64 { return d.DB[d.index].Keys })
	declare(databasesWithKeys, "redoubt_keys_expiring", "Keys with a TTL.",
		func(d database) int64 { return d.DB[d.index].Expires })
	declare(databasesInUse, "redoubt_database_bytes", "Size of a database.",
		func(d database) int64 { return d.Use[d.index].Bytes })
	declare(databasesInUse, "redoubt_database_max_bytes", "Database size limit (dbN-maxmemory), or 0.",
		func(d database) int64 { return d.Use[d.index].MaxMemory })
	declare(databasesInUse, "redoubt_database_hits_total", "Keyspace hits on this node.",
		func(d database) uint64 { return d.Use[d.index].Hits })
	declare(databasesInUse, "redoubt_database_misses_total", "Keyspace misses on this node.",
		func(d database) uint64 { return d.Use[d.index].Misses })
	declare(databasesInUse, "redoubt_database_evicted_keys_total", "Keys evicted from a database.",
		func(d database) uint64 { return d.Use[d.index].Evicted })

	declare(programs, "redoubt_scripts", "Scripts available to EVALSHA.",
		func(f *ServerFigures) int64 { return f.Programs.Scripts }).info("Memory", "number_of_cached_scripts")
	declare(programs, "redoubt_libraries", "Function libraries.",
		func(f *ServerFigures) int64 { return f.Programs.Libraries }).info("Memory", "number_of_libraries")
	declare(programs, "redoubt_functions", "Functions in all function libraries.",
		func(f *ServerFigures) int64 { return f.Programs.Functions }).info("Memory", "number_of_functions")
	declare(programs, "redoubt_program_bytes", "Size of the scripts and libraries in the data set.",
		func(f *ServerFigures) int64 { return f.Programs.ScriptBytes + f.Programs.LibraryBytes }).
		info("Memory", "used_memory_scripts")
}

// stateCounter declares a counter of the state machine, with a field in INFO stats. The counter itself cannot be reset,
// so the field reports its increase since the last CONFIG RESETSTAT.
func stateCounter(name, help, field string, read func(*fsm.Stats) uint64) {
	f := declare(state, name, help, read).info("Stats", field)
	f.read = func(s *Sample, add adder[Value]) {
		add(valueOf(read(&s.Status.FSM) - read(s.Baseline)))
	}
}
