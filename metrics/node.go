package metrics

import (
	"runtime"
	"strconv"
	"strings"

	"redoubt/server"
)

// nodeFamilies describe the node and its health.
var nodeFamilies = []family{
	labelled(gauge, "redoubt_build_info", "version goversion", "Always 1, labelled with the build version.",
		func(s *sample, to *out) {
			to.add(1, s.server.Version, runtime.Version())
		}),
	labelled(gauge, "redoubt_node_info", "cluster_id node_id",
		"Always 1, labelled with the cluster and node IDs.", func(s *sample, to *out) {
			to.add(1, strconv.FormatUint(s.node.Status.ClusterID, 16), number(s.node.Status.NodeID))
		}),
	labelled(gauge, "redoubt_voter_info", "machine",
		"Always 1, labelled with --machine. Absent on learners, and without that setting.", func(s *sample, to *out) {
			if status := &s.node.Status; status.Machine != "" && status.Role != "learner" {
				to.add(1, strings.ToValidUTF8(status.Machine, "?"))
			}
		}),
	single(gauge, "redoubt_uptime_seconds", "Time since the process started.", func(s *sample) float64 {
		return s.server.Uptime.Seconds()
	}),
	single(gauge, "redoubt_disk_space_level", "Node disk space: 0 sufficient, 1 low, 2 exhausted.",
		func(s *sample) int { return spaceLevels[s.node.Status.NodeSpace] }),
	single(gauge, "redoubt_cluster_space_level",
		"Cluster disk space: 0 sufficient, 1 low (the data set cannot grow), 2 exhausted (no writes).",
		func(s *sample) int { return spaceLevels[s.node.Status.Space] }),
	single(counter, "redoubt_command_panics_total",
		"Commands that panicked. The stack trace is logged.", func(s *sample) uint64 { return s.node.Panics }),
	single(gauge, "redoubt_backups_running", "Backups being read from this node.", func(s *sample) int {
		return s.node.BackupsRunning
	}),
	single(counter, "redoubt_backups_total", "Backups started on this node.", func(s *sample) uint64 {
		return s.node.BackupsBegun
	}),
	labelled(gauge, "redoubt_certificate_expiry_timestamp_seconds", "file",
		"Unix time of the earliest certificate expiry in a loaded file.", func(s *sample, to *out) {
			for file, end := range s.expiry {
				to.add(float64(end.Unix()), file)
			}
		}),
}

var spaceLevels = map[string]int{"low": 1, "none": 2}

func number(n uint64) string { return strconv.FormatUint(n, 10) }

// commandFamilies describe commands. Only commands that were called have metrics.
var commandFamilies = []family{
	perCommand(counter, "redoubt_commands_total", "Executed commands, including those in transactions and scripts.",
		func(c *server.CommandStat) float64 { return float64(c.Calls) }),
	perCommand(counter, "redoubt_commands_failed_total", "Executed commands that returned an error.",
		func(c *server.CommandStat) float64 { return float64(c.Failed) }),
	perCommand(counter, "redoubt_commands_rejected_total", "Commands rejected before execution.",
		func(c *server.CommandStat) float64 { return float64(c.Rejected) }),
	perCommand(counter, "redoubt_commands_busy_seconds_total",
		"Command execution time. A batch's time is divided among its commands.",
		func(c *server.CommandStat) float64 { return c.Busy.Seconds() }),
	labelled(buckets, "redoubt_command_duration_seconds", "command family",
		"Command latency, including consensus and sync but not time spent blocked.", func(s *sample, to *out) {
			for i := range s.stats.Commands {
				if c := &s.stats.Commands[i]; c.Took.Count > 0 {
					to.distribution(&c.Took, c.Name, string(c.Group))
				}
			}
		}),
	labelled(counter, "redoubt_error_replies_total", "code", "Error replies by their first word.",
		func(s *sample, to *out) {
			sums := map[string]int64{}
			for code, n := range s.stats.Errors {
				sums[strings.ToValidUTF8(code, "?")] += n
			}
			for code, n := range sums {
				to.add(float64(n), code)
			}
		}),
}

func perCommand(k kind, name, help string, read func(c *server.CommandStat) float64) family {
	return labelled(k, name, "command family", help, func(s *sample, to *out) {
		for i := range s.stats.Commands {
			c := &s.stats.Commands[i]
			to.add(read(c), c.Name, string(c.Group))
		}
	})
}

// clientFamilies describe the clients of this node.
var clientFamilies = []family{
	single(gauge, "redoubt_clients", "Connected clients.", func(s *sample) int64 { return s.server.Clients }),
	single(gauge, "redoubt_clients_max", "Connection limit (maxclients).", func(s *sample) int64 {
		return s.server.MaxClients
	}),
	single(gauge, "redoubt_clients_tracking", "Clients with CLIENT TRACKING on.", func(s *sample) int64 {
		return s.server.Tracking
	}),
	single(gauge, "redoubt_clients_monitor", "Clients in MONITOR.", func(s *sample) int64 { return s.server.Monitor }),
	single(counter, "redoubt_slow_calls_total", "Commands recorded in SLOWLOG.", func(s *sample) int64 {
		return s.server.SlowCalls
	}),
	single(gauge, "redoubt_client_memory_bytes", "Memory used by client connections, requests and replies.",
		func(s *sample) int64 { return s.server.ClientBytes }),
	single(gauge, "redoubt_clients_waiting_for_memory",
		"Clients waiting because --maxmemory-clients is exhausted.", func(s *sample) int64 {
			return s.server.WaitingForMemory
		}),
	single(gauge, "redoubt_request_memory_bytes", "Memory used by large requests and their copies.",
		func(s *sample) int64 { return s.server.RequestBytes }),
	single(gauge, "redoubt_request_memory_max_bytes", "Client memory budget (--maxmemory-clients).",
		func(s *sample) int64 { return s.server.RequestBytesMax }),
	labelled(gauge, "redoubt_pubsub_subscribed", "kind",
		"Channels, patterns and shard channels with subscribers on this node.", func(s *sample, to *out) {
			to.add(float64(s.server.Channels), "channel")
			to.add(float64(s.server.Patterns), "pattern")
			to.add(float64(s.server.ShardChannels), "shard")
		}),
	single(gauge, "redoubt_tracking_keys", "Keys tracked for client-side caching.", func(s *sample) int64 {
		return s.server.TrackedKeys
	}),
	single(gauge, "redoubt_tracking_items", "Client-key pairs tracked for client-side caching.",
		func(s *sample) int64 { return s.server.TrackedItems }),
}

// byDatabase returns a family with a value for each database that is in use.
func byDatabase[N int64 | uint64](k kind, name, help string, value func(s *sample, db int) N) family {
	return labelled(k, name, "db", help, func(s *sample, to *out) {
		for db, use := range s.node.Status.FSM.Internal.DB {
			if use.InUse || db == 0 {
				to.add(float64(value(s, db)), strconv.Itoa(db))
			}
		}
	})
}

// keyFamilies describe the data set, which is the same on all nodes.
var keyFamilies = []family{
	labelled(gauge, "redoubt_keys", "db", "Keys in a database.", func(s *sample, to *out) {
		for db, count := range s.node.Status.FSM.DB {
			if count.Keys > 0 || db == 0 {
				to.add(float64(count.Keys), strconv.Itoa(db))
			}
		}
	}),
	labelled(gauge, "redoubt_keys_expiring", "db", "Keys with a TTL.", func(s *sample, to *out) {
		for db, count := range s.node.Status.FSM.DB {
			if count.Keys > 0 || db == 0 {
				to.add(float64(count.Expires), strconv.Itoa(db))
			}
		}
	}),
	single(counter, "redoubt_keys_expired_total", "Keys deleted on expiry.", func(s *sample) uint64 {
		return s.node.Status.FSM.ExpiredKeys
	}),
	single(counter, "redoubt_keys_evicted_total", "Keys evicted because the data set or a database was full.",
		func(s *sample) uint64 { return s.node.Status.FSM.EvictedKeys }),
	single(gauge, "redoubt_data_bytes", "Size of the data set.", func(s *sample) int64 {
		return s.node.Status.FSM.Memory.DataBytes
	}),
	single(gauge, "redoubt_data_max_bytes", "Data set size limit (maxmemory), or 0.",
		func(s *sample) int64 { return s.node.Status.FSM.Memory.MaxMemory }),
	byDatabase(gauge, "redoubt_database_bytes", "Size of a database.",
		func(s *sample, db int) int64 { return s.node.Status.FSM.Internal.DB[db].Bytes }),
	byDatabase(gauge, "redoubt_database_max_bytes", "Database size limit (dbN-maxmemory), or 0.",
		func(s *sample, db int) int64 { return s.node.Status.FSM.Internal.DB[db].MaxMemory }),
	byDatabase(counter, "redoubt_database_hits_total", "Keyspace hits on this node.",
		func(s *sample, db int) uint64 { return s.node.Status.FSM.Internal.DB[db].Hits }),
	byDatabase(counter, "redoubt_database_misses_total", "Keyspace misses on this node.",
		func(s *sample, db int) uint64 { return s.node.Status.FSM.Internal.DB[db].Misses }),
	byDatabase(counter, "redoubt_database_evicted_keys_total", "Keys evicted from a database.",
		func(s *sample, db int) uint64 { return s.node.Status.FSM.Internal.DB[db].Evicted }),
	single(gauge, "redoubt_sessions", "Open sessions for exactly-once retries (SESSION OPEN and ONCE).",
		func(s *sample) int64 { return s.node.Status.FSM.Sessions }),
	programMetric(gauge, "redoubt_scripts", "Scripts available to EVALSHA.", func(s *sample) int64 {
		return s.server.Programs.Scripts
	}),
	programMetric(gauge, "redoubt_libraries", "Function libraries.", func(s *sample) int64 {
		return s.server.Programs.Libraries
	}),
	programMetric(gauge, "redoubt_functions", "Functions in all function libraries.", func(s *sample) int64 {
		return s.server.Programs.Functions
	}),
	programMetric(gauge, "redoubt_program_bytes", "Size of the scripts and libraries in the data set.",
		func(s *sample) int64 { return s.server.Programs.ScriptBytes + s.server.Programs.LibraryBytes }),
}

// programMetric returns a metric of scripts and functions, which is absent until this node has loaded them.
func programMetric(k kind, name, help string, read func(s *sample) int64) family {
	return labelled(k, name, "", help, func(s *sample, to *out) {
		if s.server.HasPrograms {
			to.add(float64(read(s)))
		}
	})
}
