// Package alarm names the problems that need an operator's attention. The status page, redoubt status, INFO, the
// process log, the metrics, the alerting rules and the manual all derive from it. Alarms are computed from the current
// facts, and never stored.
//
// To add an alarm, describe it in catalog.go, raise it in find.go, and run make generate.
package alarm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/shard"
)

// Level is the severity of an alarm.
type Level string

// The values of Level.
const (
	Critical Level = "critical" // service is impaired
	Warning  Level = "warning"
)

// ID identifies an alarm, whichever node reports it.
type ID struct {
	Name  Name     `json:"name"`
	Shard shard.ID `json:"shard"` // 0 while sharding is off
	Node  uint64   `json:"node"`  // 0 if no single node is at fault
	Peer  uint64   `json:"peer"`  // the other end of a faulty link, or 0
}

// Alarm is an active problem.
type Alarm struct {
	ID
	Level    Level  `json:"level"`
	Evidence string `json:"text"` // whole sentences
	// Detail continues Evidence with keys and clients, which only users who may run SLOWLOG may see: see Redacted.
	Detail string `json:"detail,omitempty"`
	// NamesClient is set if the client in Detail has caused the waits of all nodes. Only its own node can name it.
	NamesClient bool   `json:"names_client,omitempty"`
	Remedy      string `json:"remedy"`
	// Consequence means that the closest earlier alarm without this mark explains this one: see Union.
	Consequence bool `json:"consequence,omitempty"`
}

// New returns an alarm whose level and remedy come from Catalog.
func New(id ID, evidence string) Alarm {
	kind := Catalog[id.Name]
	return Alarm{ID: id, Level: kind.Level, Evidence: nodeinfo.InFlags(evidence), Remedy: kind.Remedy}
}

func (a Alarm) namesClient() bool { return a.NamesClient }
func (a Alarm) isCritical() bool  { return a.Level == Critical }

// String returns the name and the location.
func (id ID) String() string {
	text := string(id.Name)
	if id.Shard != 0 {
		text += fmt.Sprintf(", shard %d", id.Shard)
	}
	switch {
	case id.Peer != 0:
		text += fmt.Sprintf(", nodes %d and %d", id.Node, id.Peer)
	case id.Node != 0:
		text += fmt.Sprintf(", node %d", id.Node)
	}
	return text
}

// List is a list of alarms.
type List []Alarm

// Has reports whether the list contains an alarm with the given name.
func (l List) Has(name Name) bool {
	return slices.ContainsFunc(l, func(a Alarm) bool { return a.Name == name })
}

// Credible returns those of a node's alarms that others should believe. To a node without a leader, in a shard that has
// one, everybody else seems to be down.
func (l List) Credible(reporter uint64, hasLeader bool) List {
	isolated := hasLeader && l.Has(NoLeader)
	return slices.DeleteFunc(slices.Clone(l), func(a Alarm) bool { return isolated && a.Node != reporter })
}

// StallsRequests reports whether ordinary requests are waiting at some node.
func (l List) StallsRequests() bool {
	return slices.ContainsFunc(l, func(a Alarm) bool { return a.Name == requestsWaiting && a.isCritical() })
}

// About returns the names of the alarms that blame a node, or one of its links.
func (l List) About(in shard.ID, node uint64) (names []string) {
	for _, a := range l {
		if a.Shard == in && (a.Node == node || a.Peer == node) && !slices.Contains(names, string(a.Name)) {
			names = append(names, string(a.Name))
		}
	}
	return names
}

// Redacted returns a copy of the list without details.
func (l List) Redacted() List {
	l = slices.Clone(l)
	for i := range l {
		l[i].Detail = ""
	}
	return l
}

// Clients split a line of INFO at commas and equals signs.
var separators = strings.NewReplacer(",", `\x2c`, "=", `\x3d`)

func escape(text string) string {
	quoted := strconv.Quote(text)
	return separators.Replace(quoted[1 : len(quoted)-1])
}

// Encode returns the value of the alarm's line in INFO.
func (a Alarm) Encode() string {
	line := fmt.Sprintf("name=%s,level=%s,node=%d,peer=%d,shard=%d,evidence=%s,remedy=%s",
		a.Name, a.Level, a.Node, a.Peer, a.Shard, escape(a.Evidence), escape(a.Remedy))
	if a.Detail != "" {
		line += ",detail=" + escape(a.Detail)
	}
	if a.NamesClient {
		line += ",names_client=1"
	}
	return line
}

// Decode is the inverse of Encode. It accepts the names and fields of later releases. Malformed fields remain zero.
func Decode(line string) Alarm {
	fields := map[string]string{}
	for field := range strings.SplitSeq(line, ",") {
		name, value, _ := strings.Cut(field, "=")
		fields[name], _ = strconv.Unquote(`"` + value + `"`)
	}
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(fields[name], 10, 64)
		return n
	}
	id := ID{Name: Name(fields["name"]), Shard: shard.ID(number("shard")), Node: number("node"), Peer: number("peer")}
	return Alarm{
		ID:          id,
		Level:       Level(fields["level"]),
		Evidence:    fields["evidence"],
		Detail:      fields["detail"],
		NamesClient: number("names_client") != 0,
		Remedy:      fields["remedy"],
	}
}
