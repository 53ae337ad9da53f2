package alarm

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/internal/cluster/health"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command/following"
	"redoubt/internal/shard"
)

func TestCatalogIsComplete(t *testing.T) {
	declaration := regexp.MustCompile(`(?:Cause|Fault|Name) += "(.*?)"`)
	declared := 0
	for _, file := range []string{"catalog.go", "../health/finding.go", "../../shard/describe.go"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range declaration.FindAllSubmatch(text, -1) {
			declared++
			if remedy := Catalog[Name(match[1])].Remedy; remedy == "" || escape(remedy) != remedy {
				t.Errorf("the remedy of %s is missing, or needs escapes: %q", match[1], remedy)
			}
		}
	}
	if declared != len(Catalog) {
		t.Errorf("%d names are declared, but the catalog has %d", declared, len(Catalog))
	}
}

// healthy describes node 1 of three, a cache that is about to evict.
func healthy() Facts {
	f := Facts{Now: time.Unix(1e9, 0), Status: &nodeinfo.Status{NodeID: 1, Leader: 2, LastSnapshotOK: true}}
	for id := range uint64(3) {
		f.Status.Members = append(f.Status.Members, nodeinfo.Member{ID: id + 1, Voter: true, Version: 5})
	}
	f.Status.Health.Dependable = []uint64{1, 2, 3}
	f.Certificates = map[string]time.Time{"node.pem": f.Now.Add(2 * certificateNotice)}
	f.Script = 20 * time.Second
	f.Memory.MaxMemory = 10
	f.Memory.DataBytes = 11
	f.Memory.Evictable = true
	return f
}

func TestFind(t *testing.T) {
	finding := func(cause health.Cause, node, peer uint64) []health.Finding {
		return []health.Finding{{Fault: health.Fault{Cause: cause, Node: node, Peer: peer}}}
	}
	for want, change := range map[string]func(f *Facts){
		"": func(f *Facts) { // a single node
			f.Status.Members = f.Status.Members[:1]
			f.Status.Health.Dependable = []uint64{1}
		},
		"no-leader, node 1":            func(f *Facts) { f.Status.Leader = 0 },
		"no-quorum":                    func(f *Facts) { f.Status.Health.NoQuorum = true },
		"cut-off, node 1":              func(f *Facts) { f.Status.Health.CutOff = true },
		"entry-stuck, node 1":          func(f *Facts) { f.Status.StuckEntry = 7 },
		"script-stuck, node 1":         func(f *Facts) { f.Script = time.Hour },
		"cpu-throttled, node 1":        func(f *Facts) { f.Throttled = 40 },
		"clients-full, node 1":         func(f *Facts) { f.ClientsFull = true },
		"clock-skew, node 1":           func(f *Facts) { f.Status.ClockSkewMS = -3000 },
		"snapshot-failing, node 1":     func(f *Facts) { f.Status.LastSnapshotOK = false },
		"certificate-expiring, node 1": func(f *Facts) { f.Certificates["ca.pem"] = f.Now },
		"restore-waiting":              func(f *Facts) { f.Status.RestoreAwaits = "node 3" },
		"versions-differ":              func(f *Facts) { f.Status.Members[1].Version = 4 },
		"disk-full":                    func(f *Facts) { f.Status.Space = "low" },
		"memory-full":                  func(f *Facts) { f.Memory.Evictable = false },
		"following":                    func(f *Facts) { f.Following = &following.Following{Active: true} },
		"archive-failing, node 1":      func(f *Facts) { f.Status.Archive.Error = "why" },
		"archive-behind; archive-gap; archive-short": func(f *Facts) {
			f.Status.Archive = nodeinfo.Archive{Lag: time.Hour, Gaps: 1, Shortened: true}
		},
		"healing-stalled, node 3; no-redundancy": func(f *Facts) {
			f.Status.Healings = map[uint64]nodeinfo.Healings{3: {Underway: true}}
			f.Status.Members[2].Voter = false
			f.Status.Health.Dependable = []uint64{1, 2}
		},
		"flapping, nodes 1 and 3; leader-unstable": func(f *Facts) {
			outages := []nodeinfo.Outages{{Node: 1, Peer: 3, Count: 3}, {Node: 2, Count: 2}}
			f.Status.Recent = nodeinfo.Recent{LeaderChanges: 5, Outages: outages}
		},
		"certificate-expiring, node 1; peer-refused": func(f *Facts) {
			f.Certificates["ca.pem"] = f.Now.Add(-time.Second)
			f.Status.Health.Findings = finding(health.Refused, 0, 0)
		},
		"corrupt, node 1": func(f *Facts) {
			f.Status.Corrupt = "why"
			f.Status.Health.Findings = finding(health.Corrupt, 1, 0)
		},
		"shard-suspended, shard 3; link-slow, shard 2, nodes 1 and 3; shard-full, shard 4": func(f *Facts) {
			others := []shard.ShardSummary{{ID: 3, State: shard.StateSuspended}, {ID: 4, Full: true}}
			f.Shards = &shard.Summary{Self: 2, Shards: others}
			f.Status.Health.Findings = finding(health.LinkSlow, 1, 3)
		},
	} {
		f := healthy()
		change(&f)
		var got []string
		for _, a := range Find(f) {
			got = append(got, a.ID.String())
		}
		if strings.Join(got, "; ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzEncode(f *testing.F) {
	f.Add("a=b, \"c\"\r\nloading:1 \\x2c \xff é\u2028")
	f.Fuzz(func(t *testing.T, evidence string) {
		a := New(ID{Name: NoLeader, Shard: 1, Node: 2, Peer: 3}, evidence)
		line := a.Encode()
		if Decode(line) != a || strings.Count(line, "=") != 7 || strings.ContainsAny(line, "\r\n\u2028") {
			t.Errorf("%q is encoded as %q", evidence, line)
		}
	})
}

func TestLogIgnoresBlips(t *testing.T) {
	const present, want = "x.xxx.x...", "...r....c."
	core, lines := observer.New(zap.InfoLevel)
	log := Log{Logger: zap.New(core)}
	got := ""
	for _, state := range present {
		log.Update(map[rune]List{'x': {OfWaiting(got)}}[state])
		if lines.Len() == 0 {
			got += "."
		}
		for _, line := range lines.TakeAll() {
			got += strings.TrimPrefix(line.Message, "alarm ")[:1]
		}
	}
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
