package settings

import (
	"maps"
	"slices"
	"testing"
	"time"

	"redoubt/internal/settings/dynamic"
	"redoubt/internal/system/osenv"
	"redoubt/server"
)

func TestValues(t *testing.T) {
	t.Setenv("REDOUBT_MACHINE", "environment")
	t.Setenv("REDOUBT_MIN_FREE_DISK", "0")
	n, err := Load(Input{Env: osenv.System, Flags: map[string][]string{
		"machine":          {"first", "last"},
		"http-hosts":       {`a,,b\,c,`, "", "d"},
		"appendfsync":      {"always"},
		"maxmemory-policy": {""},
	}})
	if err != nil {
		t.Fatal(err)
	}
	if c := n.Config; c.Machine != "last" || c.MinFreeDisk != -1 || c.ArchiveKeep != 7*24*time.Hour {
		t.Errorf("the node has %+v", c)
	}
	if !slices.Equal(n.HTTPHosts, []string{"a", "", "b,c", "d"}) {
		t.Errorf("the list is %q", n.HTTPHosts)
	}
	if !maps.Equal(n.Server.Parameters, map[string]string{"appendfsync": "always"}) {
		t.Errorf("the cluster is offered %q", n.Server.Parameters)
	}
	for name, value := range map[string]string{
		"id": "-1", "sentinel-port": "65536", "maxmemory": "1bb", "cache-bytes": "9999999999gb", "tls": "", "reads": "",
	} {
		if _, err := Load(Input{Env: osenv.System, Flags: map[string][]string{name: {value}}}); err == nil {
			t.Errorf("--%s=%s is accepted", name, value)
		}
	}
}

func TestNumbersFillTheirFields(t *testing.T) {
	large := []string{"9223372036854775809"}
	n, err := Load(Input{Env: osenv.System, Flags: map[string][]string{"id": large}})
	if err != nil || n.Config.ID != 1<<63+1 {
		t.Errorf("a large id is lost: %v", err)
	}
	if _, err := Load(Input{Env: osenv.System, Flags: map[string][]string{"lfu-decay-time": large}}); err == nil {
		t.Error("a signed field overflows")
	}
}

func TestRangesStopOnlyTheNode(t *testing.T) {
	for name, value := range map[string]string{"maxclients": "0", "maxmemory-policy": "oldest"} {
		n, err := Load(Input{Env: osenv.System, Flags: map[string][]string{name: {value}}})
		if err != nil {
			t.Fatalf("tools fail: %v", err)
		}
		if _, err := n.NodeConfig(); err == nil {
			t.Errorf("a node starts with --%s=%s", name, value)
		}
	}
}

func TestDeclarations(t *testing.T) {
	seen := make(map[string]bool)
	for _, s := range new(Node).all() {
		if seen[s.Name] || s.Help == "" {
			t.Errorf("%s is declared twice, or has no help", s.Name)
		}
		seen[s.Name] = true
		if _, err := s.Value.set(s.Default); s.Default != "" && err != nil {
			t.Errorf("the default of %s: %v", s.Name, err)
		}
	}
	for _, d := range dynamic.All {
		if _, hasEffect, _ := server.DescribeParameter(d.Name); !hasEffect {
			t.Errorf("the server binds no parameter %s: see doc.go", d.Name)
		}
		if d.FlagGroup != "" && !seen[d.Name] {
			t.Errorf("%s: there is no group %q", d.Name, d.FlagGroup)
		}
	}
}
