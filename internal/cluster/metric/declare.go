package metric

import (
	"strings"
	"time"
)

// The counters and gauges that the server updates.
var (
	Connections = counter("redoubt_connections_total", "Incoming connections, including rejected ones.").
			info("Stats", "total_connections_received")
	RejectedConnections = counter("redoubt_connections_rejected_total",
		"Connections or TLS handshakes rejected at a limit.").info("Stats", "rejected_connections")
	Commands = counter("redoubt_commands_processed_total", "Executed commands of all kinds.").
			info("Stats", "total_commands_processed")
	BytesIn = counter("redoubt_net_input_bytes_total", "Bytes received from clients.").
		info("Stats", "total_net_input_bytes")
	BytesOut = counter("redoubt_net_output_bytes_total", "Bytes sent to clients.").
			info("Stats", "total_net_output_bytes")
	SocketReads    = counter(infoOnly, "").info("Stats", "total_reads_processed")
	SocketWrites   = counter(infoOnly, "").info("Stats", "total_writes_processed")
	RelayedClients = gauge("redoubt_clients_relayed", "Clients relayed to another node because this one was behind.").
			info("Clients", "relayed_clients")
	BlockedClients = gauge("redoubt_clients_blocked", "Clients blocked by a command or by CLIENT PAUSE.").
			info("Clients", "blocked_clients")
	EvictedClients = counter("redoubt_clients_stalled_total", "Clients disconnected to enforce --maxmemory-clients.").
			info("Stats", "evicted_clients").neverReset()
)

// Clients.
func init() {
	declare(server, "redoubt_clients", "Connected clients.",
		func(f *ServerFigures) int64 { return f.Clients }).info("Clients", "connected_clients")
	declare(server, "redoubt_clients_max", "Connection limit (maxclients).",
		func(f *ServerFigures) int64 { return f.MaxClients }).info("Clients", "maxclients")
	declare(server, "redoubt_clients_tracking", "Clients with CLIENT TRACKING on.",
		func(f *ServerFigures) int64 { return f.Tracking }).info("Clients", "tracking_clients")
	declare(server, "redoubt_clients_monitor", "Clients in MONITOR.", func(f *ServerFigures) int64 { return f.Monitor })
	declare(server, "redoubt_client_memory_bytes", "Memory used by client connections, requests and replies.",
		func(f *ServerFigures) int64 { return f.ClientBytes }).info("Memory", "mem_clients_normal")
	declare(server, "redoubt_clients_waiting_for_memory", "Clients waiting because --maxmemory-clients is exhausted.",
		func(f *ServerFigures) int64 { return f.WaitingForMemory })
	declare(server, "redoubt_request_memory_bytes", "Memory used by large requests and their copies.",
		func(f *ServerFigures) int64 { return f.RequestBytes }).info("Memory", "mem_clients_requests")
	declare(server, "redoubt_request_memory_max_bytes", "Client memory budget (--maxmemory-clients).",
		func(f *ServerFigures) int64 { return f.RequestBytesMax })
	declare(server, "redoubt_tracking_keys", "Keys tracked for client-side caching.",
		func(f *ServerFigures) int64 { return f.TrackedKeys }).info("Stats", "tracking_total_keys")
	declare(server, "redoubt_tracking_items", "Client-key pairs tracked for client-side caching.",
		func(f *ServerFigures) int64 { return f.TrackedItems }).info("Stats", "tracking_total_items")

	subscribed := series("redoubt_pubsub_subscribed", "kind",
		"Channels, patterns and shard channels with subscribers on this node.", func(s *Sample, add adder[int64]) {
			add(s.Server.Channels, "channel")
			add(s.Server.Patterns, "pattern")
			add(s.Server.ShardChannels, "shard")
		})
	subscribed.info("Stats", "pubsub_channels", "channel")
	subscribed.info("Stats", "pubsub_patterns", "pattern")
	subscribed.info("Stats", "pubsubshard_channels", "shard")
}

// commands finds the commands that have been called.
var commands = source[*CommandStat]{labels: "command family", each: func(s *Sample, add adder[*CommandStat]) {
	for i := range s.Statistics.Commands {
		c := &s.Statistics.Commands[i]
		add(c, c.Name, string(c.Group))
	}
}}

// Commands.
func init() {
	declare(commands, "redoubt_commands_total", "Executed commands, including those in transactions and scripts.",
		func(c *CommandStat) int64 { return c.Calls })
	declare(commands, "redoubt_commands_failed_total", "Executed commands that returned an error.",
		func(c *CommandStat) int64 { return c.Failed })
	declare(commands, "redoubt_commands_rejected_total", "Commands rejected before execution.",
		func(c *CommandStat) int64 { return c.Rejected })
	declare(commands, "redoubt_commands_busy_seconds_total",
		"Command execution time. A batch's time is divided among its commands.",
		func(c *CommandStat) time.Duration { return c.Busy })
	declare(commands.where(func(c *CommandStat) bool { return c.Took.Count > 0 }), "redoubt_command_duration_seconds",
		"Command latency, including consensus and sync but not time spent blocked.",
		func(c *CommandStat) *Histogram { return latencies(&c.Took) })
	declare(server, "redoubt_slow_calls_total", "Commands recorded in SLOWLOG.",
		func(f *ServerFigures) int64 { return f.SlowCalls })
	series("redoubt_error_replies_total", "code", "Error replies by their first word.",
		func(s *Sample, add adder[int64]) {
			sums := map[string]int64{} // labels must be valid UTF-8, so several codes may share one
			for code, n := range s.Statistics.Errors {
				sums[strings.ToValidUTF8(code, "?")] += n
			}
			for code, n := range sums {
				add(n, code)
			}
		})
}
