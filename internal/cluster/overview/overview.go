// Package overview joins the reports of a cluster's nodes for the status page: what is wrong, who causes it, and since
// when. docs/reference/http.md describes its JSON.
package overview

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/load"
)

// The maximum numbers of shapes, and of clients of each.
const shapesMax, clientsMax = 5, 5

// Report is what a node says about itself. It travels as JSON, so the field names are part of the protocol between
// nodes.
type Report struct {
	Node   uint64 `json:"-"` // set by the receiver
	Run    int64  // differs after each restart
	Uptime time.Duration
	Alarms alarm.List
	Load   load.Report
}

// Overview describes a cluster, or one shard of it.
type Overview struct {
	Alarms    []Standing `json:"alarms"` // in the order of alarm.Union
	Silent    []uint64   `json:"silent"` // the nodes whose reports are missing
	Running   *Running   `json:"running,omitempty"`
	Costliest []Shape    `json:"costliest"`
	Events    []Event    `json:"events"` // the newest first
}

// Standing is an alarm that has not cleared.
type Standing struct {
	alarm.Alarm
	SinceMS int64 `json:"since_ms"` // Unix time
}

// Running is the oldest costly call that an applier is executing.
type Running struct {
	Command string `json:"command"`
	Key     string `json:"key,omitempty"`
	Node    uint64 `json:"node"`
	AgeMS   int64  `json:"age_ms"`
}

// Shape is a load.Shape of the whole cluster.
type Shape struct {
	Command string   `json:"command"`
	Logged  bool     `json:"logged"`
	Key     string   `json:"key,omitempty"`
	Share   float64  `json:"share"` // of load.Window, on the busiest node; parallel reads can exceed 1
	Queued  int      `json:"queued"`
	Dropped int      `json:"dropped"`
	Clients []Client `json:"clients,omitempty"` // the costliest first
}

// Client is a load.Client and its node.
type Client struct {
	Host        string `json:"host"`
	Name        string `json:"name"`
	User        string `json:"user"`
	Node        uint64 `json:"node"`
	Connections int    `json:"connections"`
	BusyMS      int64  `json:"busy_ms"`
}

// Redacted returns a copy without keys and clients, for users who may not run SLOWLOG.
func (o Overview) Redacted() Overview {
	o.Alarms = slices.Clone(o.Alarms)
	for i := range o.Alarms {
		o.Alarms[i].Detail = ""
	}
	o.Events = slices.Clone(o.Events)
	for i := range o.Events {
		o.Events[i].Alarm.Detail = ""
	}
	o.Costliest = slices.Clone(o.Costliest)
	for i := range o.Costliest {
		o.Costliest[i].Key = ""
		o.Costliest[i].Clients = nil
	}
	if o.Running != nil {
		o.Running = new(*o.Running)
		o.Running.Key = ""
	}
	return o
}

// joinAlarms returns the alarms of all nodes, as the first one would word them.
func joinAlarms(reports []Report, hasLeader bool) alarm.List {
	all := slices.Clone(reports[0].Alarms)
	for _, r := range reports[1:] {
		name := strconv.FormatUint(r.Node, 10)
		reword := strings.NewReplacer("This node", "Node "+name, "this node", "node "+name)
		for _, a := range r.Alarms.Credible(r.Node, hasLeader) {
			a.Evidence = reword.Replace(a.Evidence)
			all = append(all, a)
		}
	}
	return alarm.Union(all)
}

func oldestRunning(reports []Report) *Running {
	r := slices.MaxFunc(reports, func(a, b Report) int { return cmp.Compare(a.Load.RunningFor, b.Load.RunningFor) })
	if r.Load.RunningFor == 0 {
		return nil
	}
	return &Running{r.Load.Running.Command, r.Load.Running.Key, r.Node, r.Load.RunningFor.Milliseconds()}
}

// joinShapes returns the costliest shapes. Every node executes a logged call, so times must not be added up. Only the
// node that received a call knows its client and has queued it.
func joinShapes(reports []Report) []Shape {
	all := []Shape{}
	for _, r := range reports {
		for _, s := range r.Load.Shapes {
			i := slices.IndexFunc(all, func(o Shape) bool { return o.Command == s.Command && o.Logged == s.Logged })
			if i < 0 {
				i = len(all)
				all = append(all, Shape{Command: s.Command, Logged: s.Logged, Key: s.Key})
			}
			all[i].add(r.Node, s)
		}
	}
	slices.SortStableFunc(all, func(a, b Shape) int { return cmp.Compare(b.Share, a.Share) })
	return all[:min(len(all), shapesMax)]
}

func (sum *Shape) add(node uint64, s load.Shape) {
	if share := s.Busy.Seconds() / load.Window.Seconds(); share > sum.Share {
		sum.Share = share
		sum.Key = s.Key
	}
	sum.Queued += s.Queued
	sum.Dropped += s.Dropped
	for _, c := range s.Clients {
		sum.Clients = append(sum.Clients, Client{c.Host, c.Name, c.User, node, c.Connections, c.Busy.Milliseconds()})
	}
	slices.SortStableFunc(sum.Clients, func(a, b Client) int { return cmp.Compare(b.BusyMS, a.BusyMS) })
	sum.Clients = sum.Clients[:min(len(sum.Clients), clientsMax)]
}
