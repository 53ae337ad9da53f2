// Package info implements INFO and MEMORY. To add a numeric INFO field, declare it in package internal/cluster/metric.
package info

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/saving"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/memory/budget"
	"redoubt/server/internal/monitoring/recorder"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/remote/topology"
	"redoubt/server/internal/syntax"
)

// Client is the caller as this family sees it.
type Client interface {
	commands.Client
	Kind() emulation.Kind
	// IsEarly reports whether the node has yet to start. The engine must not be asked anything until then.
	IsEarly() bool
	// LoadingError returns the reply to a call that the node cannot execute yet.
	LoadingError() resp.Reply
	// SeesSlowLog reports whether the user may run SLOWLOG GET.
	SeesSlowLog() bool
}

// Engine is the part of the node that the handlers use.
type Engine interface {
	Status() nodeinfo.Status
	Memory() fsm.Memory
	Behind() bool
	Staleness() time.Duration
	TimeOfDay() time.Time
}

// Saver describes the snapshots that clients ask for.
type Saver interface {
	Running() bool
	LastSave(*nodeinfo.Status) int64
}

// ClientTotals describes the clients of the node.
type ClientTotals struct {
	Count, Subscribers          int
	Max                         int64 // maxclients
	LargestInput, LargestOutput int64 // in bytes
}

// runIDBytes is the size of the random number that identifies one run of a server.
const runIDBytes = 20

// Family holds the handlers' dependencies.
type Family struct {
	Engine    Engine
	Denials   *access.Log
	Features  *emulation.Features
	Modes     *emulation.Modes
	Queues    *blocking.Queues
	Recorder  *recorder.Recorder
	Resources *budget.Resources
	Saver     Saver
	Files     *saving.Saver // nil unless the node runs as redis-server
	Shards    link.Cluster
	Source    *source.Source
	Topology  *topology.Tracker
	Tracking  *tracking.Table

	Figures       func() metric.ServerFigures // omits the costly fields: a section that needs one fills it in
	Alarms        func(*nodeinfo.Status) alarm.List
	Replication   func() *nodeinfo.Replication
	OpeningAlarms func() alarm.List
	Clients       func() ClientTotals
	CountPrograms func(local bool) (fsm.Programs, error)
	CountCursors  func() int
	IndexTotals   func() (lines []string)
	IsJoining     func() bool // the node is a new shard that lacks the users of its cluster
	Uptime        func() time.Duration

	Version        string // of Redoubt
	Listen         string // host:port
	File           string // the settings file
	SentinelMaster string

	runID, executable, versionNumbers, goNumbers string
}

// Register adds the commands of the family.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	f.runID = commands.RandomHex(runIDBytes)
	f.executable, _ = os.Executable()
	f.versionNumbers, f.goNumbers = numbersOf(f.Version), numbersOf(runtime.Version())
	r.Add("INFO", f.info, commands.AboutNode|commands.ShowsNode|commands.Probes)
	r.Mark("MEMORY", commands.AboutNode)
	r.Add("MEMORY STATS", f.memoryStats, commands.Plain)
	r.Add("MEMORY DOCTOR", f.memoryDoctor, commands.Plain)
	r.Add("MEMORY MALLOC-STATS", memoryMallocStats, commands.Plain)
	r.Add("MEMORY PURGE", memoryPurge, commands.Plain)
}

// section is a part of INFO.
type section struct {
	title string // its first line; the argument of INFO is the same in lower case
	// extra sections are shown only when they are named, and with "all" and "everything".
	extra bool
	// ofSentinel sections are also shown on the Sentinel port.
	ofSentinel bool
	write      func(t *infoText)
}

// infoText accumulates an INFO reply.
type infoText struct {
	*Family
	client  Client
	sample  metric.Sample
	entries []*commands.Entry // see called
	text    []byte
	placed  []string // the fields that metrics has written in this section
}

var infoTexts = sync.Pool{New: func() any { return new(infoText) }}

func (t *infoText) release() {
	*t = infoText{text: t.text[:0], placed: t.placed[:0]}
	infoTexts.Put(t)
}

// reply builds the reply directly, which avoids the second copy that resp.NewVerbatim would make.
func (t *infoText) reply() resp.Reply {
	return resp.Reply{Kind: resp.Verbatim, Text: "txt:" + string(t.text)}
}

// called returns the commands that have statistics.
func (t *infoText) called() []*commands.Entry {
	if t.entries == nil {
		t.entries = t.Recorder.Entries.Called()
	}
	return t.entries
}

func (t *infoText) beginSection(title string) {
	if len(t.text) > 0 {
		t.text = append(t.text, "\r\n"...)
	}
	t.text = append(t.text, "# "+title+"\r\n"...)
}

func (t *infoText) line(name string, value any) {
	text := append(append(t.text, name...), ':')
	switch v := value.(type) {
	case string:
		text = append(text, v...)
	case int:
		text = strconv.AppendInt(text, int64(v), 10)
	case int64:
		text = strconv.AppendInt(text, v, 10)
	case uint64:
		text = strconv.AppendUint(text, v, 10)
	default:
		text = fmt.Append(text, v)
	}
	t.text = append(text, "\r\n"...)
}

// lines writes several fields with the same value. Most are constants for Redis counters with no Redoubt equivalent.
func (t *infoText) lines(value any, names ...string) {
	for _, name := range names {
		t.line(name, value)
	}
}

// metrics writes declared metrics at a fixed position. The order matters: redis-cli, for one, takes the first field
// whose name contains the one that it wants.
func (t *infoText) metrics(fields ...string) {
	for _, name := range fields {
		t.metric(declaredFields[name])
	}
	t.placed = append(t.placed, fields...)
}

// remainingMetrics ends a section with the declared metrics that have no fixed position.
func (t *infoText) remainingMetrics(section string) {
	for _, f := range metric.Fields {
		if f.Section == section && !slices.Contains(t.placed, f.Name) {
			t.metric(f)
		}
	}
	t.placed = t.placed[:0]
}

func (t *infoText) metric(f *metric.Field) {
	if text := f.Text(&t.sample); text != "" {
		t.line(f.Name, text)
	}
}

var declaredFields = func() map[string]*metric.Field {
	byName := map[string]*metric.Field{}
	for _, f := range metric.Fields {
		byName[f.Name] = f
	}
	return byName
}()

var sections = []section{
	{title: "Server", ofSentinel: true, write: infoServer},
	{title: "Clients", ofSentinel: true, write: infoClients},
	{title: "Memory", write: infoMemory},
	{title: "Persistence", write: infoPersistence},
	{title: "Stats", ofSentinel: true, write: infoStats},
	{title: "Replication", write: infoReplication},
	{title: "Replicas", write: infoRedisReplicas},
	{title: "Raft", write: infoRaft},
	{title: "Sharding", write: infoSharding},
	{title: "Archive", write: infoArchive},
	{title: "Alarms", write: func(t *infoText) { infoAlarms(t, t.Alarms(&t.sample.Status)) }},
	{title: "CPU", ofSentinel: true, write: infoCPU},
	{title: "Modules", write: infoModules},
	{title: "Search", extra: true, write: infoSearch},
	{title: "Commandstats", extra: true, write: infoCommandStats},
	{title: "Databases", write: infoDatabases},
	{title: "Errorstats", write: infoErrorStats},
	{title: "Latencystats", extra: true, write: infoLatencyStats},
	{title: "Cluster", write: infoCluster},
	{title: sentinelSection, ofSentinel: true, write: infoSentinel},
	{title: "Keyspace", write: infoKeyspace},
}

// info implements INFO [section ...]. The names default, all and everything stand for several sections.
func (f *Family) info(c Client, args [][]byte) resp.Reply {
	if c.IsEarly() {
		return f.earlyInfo(c, args)
	}
	wanted := map[string]bool{"default": len(args) == 1}
	for _, arg := range args[1:] {
		wanted[strings.ToLower(string(arg))] = true
	}
	if wanted["modules"] { // in Redis, that name includes the sections of each module
		wanted["search"] = true
	}
	t := infoTexts.Get().(*infoText)
	defer t.release()
	t.Family, t.client = f, c
	t.sample = metric.Sample{Status: f.Engine.Status(), Server: f.Figures(), Baseline: f.Recorder.Stats.StoreBaseline()}
	for _, sec := range sections {
		if sec.isWanted(wanted, c.Kind()) {
			t.beginSection(sec.title)
			sec.write(t)
			t.remainingMetrics(sec.title)
		}
	}
	return t.reply()
}

// sentinelSection is the section by which tools recognise a Sentinel. A data port therefore shows it only to
// clients that have called SENTINEL, and ask for it by name.
const sentinelSection = "Sentinel"

// isWanted reports whether INFO shows the section to a kind of client.
func (sec *section) isWanted(wanted map[string]bool, kind emulation.Kind) bool {
	atSentinel := kind == emulation.SentinelPort
	all := wanted["all"] || wanted["everything"] || wanted["default"] && !sec.extra
	if atSentinel || sec.title != sentinelSection {
		return (all || wanted[strings.ToLower(sec.title)]) && (sec.ofSentinel || !atSentinel)
	}
	return kind == emulation.Sentinel && wanted[strings.ToLower(sec.title)]
}

// earlyInfo is INFO in an early session. Clients poll it to wait for the end of loading. It describes the process,
// and says nothing about the cluster.
func (f *Family) earlyInfo(c Client, args [][]byte) resp.Reply {
	wanted := func(section string) bool {
		return len(args) == 1 || slices.ContainsFunc(args[1:], func(arg []byte) bool {
			return syntax.Is(arg, section) || syntax.Is(arg, "DEFAULT") || syntax.Is(arg, "ALL") ||
				syntax.Is(arg, "EVERYTHING")
		})
	}
	t := infoText{client: c, Family: f}
	if wanted("SERVER") {
		t.beginSection("Server")
		infoServer(&t)
	}
	if wanted("PERSISTENCE") {
		t.beginSection("Persistence")
		t.line("loading", 1)
	}
	alarms := f.OpeningAlarms()
	if reason, waits := command.DecodeNotStarted(c.LoadingError().Text); waits {
		alarms = append(alarms, alarm.OfWaiting(reason))
	}
	if len(alarms) > 0 && wanted("ALARMS") {
		t.beginSection("Alarms")
		infoAlarms(&t, alarms)
	}
	if len(t.text) == 0 {
		return c.LoadingError()
	}
	return t.reply()
}

// noFields escapes equals signs. Some clients take a value that contains one for a list of fields, and fail to
// parse it.
var noFields = strings.NewReplacer("=", `\x3d`)
