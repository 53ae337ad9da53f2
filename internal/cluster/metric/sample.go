package metric

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node"
	"redoubt/internal/numeric/histogram"
	"redoubt/internal/shard"
)

// Sample is the input from which the metrics are read, for one scrape or one INFO.
type Sample struct {
	Status nodeinfo.Status
	Server ServerFigures // INFO fills in the client counts, programs, shards and replicas only for their own sections

	// Baseline holds the state machine's counters at the last CONFIG RESETSTAT. Only INFO sets it.
	Baseline *fsm.Stats

	// Only a scrape sets the rest, so metrics that read it cannot have an INFO field.
	Node         *node.Figures
	Statistics   Statistics
	Certificates map[string]time.Time // expiry times by file
	Waiting      bool                 // the node has yet to start
}

// The sources that most metrics use.
var (
	status  = single(func(s *Sample) *nodeinfo.Status { return &s.Status })
	state   = single(func(s *Sample) *fsm.Stats { return &s.Status.FSM })
	server  = single(func(s *Sample) *ServerFigures { return &s.Server })
	figures = optional(func(s *Sample) *node.Figures { return s.Node })
)

// ServerFigures is server.Figures.
type ServerFigures struct {
	Version string // of Redoubt
	Uptime  time.Duration

	Clients, MaxClients        int64
	Blocked, Tracking, Monitor int64 // of the clients
	Relayed                    int64 // clients that another node serves, since this one was behind

	Connections int64 // counter: accepted, refused ones included
	Rejected    int64 // counter: refused because of MaxClients or protected mode
	Stalled     int64 // counter: disconnected for the memory that they held
	Commands    int64 // counter
	In, Out     int64 // counters: bytes

	Channels, Patterns, ShardChannels int64 // with subscribers
	TrackedKeys, TrackedItems         int64 // keys that clients may have cached, and total key-client pairs
	SlowCalls                         int64 // counter: entries added to SLOWLOG

	// ClientBytes is the memory of all clients. RequestBytes is the part of it for requests and the copies of writes.
	// RequestBytesMax is maxmemory-clients, the limit of both.
	ClientBytes, RequestBytes, RequestBytesMax int64
	WaitingForMemory                           int64 // clients
	// Programs are the scripts and libraries of the cluster. They are unknown unless HasPrograms.
	Programs    fsm.Programs
	HasPrograms bool
	Shards      *shard.Summary // nil while sharding is off

	Alarms      *alarm.List           // nil without alarms
	Replication *nodeinfo.Replication // nil without replicate-for
	Metrics     [maxIDs]int64         `json:"-"`
}

// CommandStat is server.CommandStat.
type CommandStat struct {
	Name  string // as Redis prints it: "get", "config|set"
	Group command.Category
	// Calls counts executed calls, including those in transactions and scripts. Failed counts the subset that returned
	// an error.
	Calls, Failed int64
	// Rejected counts calls that were refused, for their syntax or for the state of the client or the node.
	Rejected int64
	// Busy is the total time of the calls, INFO's usec. Calls that were executed together share their time
	// evenly, so that the sum over all commands is the time that the sessions were busy.
	Busy time.Duration
	// Took is the server-side latency. It includes consensus and the log sync, but not time spent blocked in commands
	// such as BLPOP. Pipelined calls that execute together each report the latency of the whole batch. Took is empty
	// while latency-tracking is off, and for commands that only scripts have called.
	Took histogram.Distribution
}

// Statistics is server.Statistics.
type Statistics struct {
	Commands []CommandStat    // of the commands that were called, ordered by name
	Errors   map[string]int64 // the number of error replies by their code, the first word: at most 129 codes
}
