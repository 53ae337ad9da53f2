package behaviour

import (
	"fmt"
	"slices"
	"testing"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

func TestHotKeys(t *testing.T) { inShapes(t, testHotKeys) }

func hotKeysField(c *client, name string) string {
	fields := c.must("HOTKEYS", "GET").([]any)[0].([]any)
	return fmt.Sprint(fields[slices.Index(fields, any(name))+1])
}

func testHotKeys(t *testing.T, d *deployment) {
	a, b, c := d.trio(t)
	hot, cold := d.key("hot"), d.key("cold")
	start := []string{"HOTKEYS", "START", "METRICS", "1", "NET", "COUNT", "1"}
	a.must("SET", hot, "1")
	a.want(nil, "HOTKEYS", "GET")
	a.want("OK", start...)
	b.wantError("ERR hotkey tracking session already in progress", start...)
	c.wantError("ERR hotkey tracking session in progress", "HOTKEYS", "RESET")
	var owner *client
	if d.shape == shapeRouted {
		owner = dialAddr(t, d.shards.Shard(2).Cluster().Nodes[0].Addr)
		owner.must(start...)
	}

	for _, each := range []*client{a, b, c} {
		each.must("GET", hot)
		each.must("INCR", hot)
	}
	a.must("GET", cold)
	b.want("OK", "HOTKEYS", "STOP")
	c.want(nil, "HOTKEYS", "STOP")
	c.must("GET", hot)
	bytes := len(nodetest.Command("GET", hot)) + len(nodetest.Command("INCR", hot)) + len("$1\r\n1\r\n:2\r\n")
	if got, want := hotKeysField(c, "by-net-bytes"), fmt.Sprintf("[%s %d]", hot, 3*bytes); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if owner != nil && hotKeysField(owner, "total-net-bytes") != "0" {
		t.Error("routed calls count twice")
	}
	c.want("OK", "HOTKEYS", "RESET")
	a.want(nil, "HOTKEYS", "GET")

	a.want("OK", append(start, "DURATION", "1")...)
	nodetest.Eventually(t, "the tracking stops", func() bool { return hotKeysField(b, "tracking-active") == "0" })
}

func TestHotKeysBeforeItsGate(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		c := deploy(t, shapeSingle, []string{"--max-cluster-version=4"}).dial(t, 0)
		c.want(nil, "HOTKEYS", "GET")
		c.wantError("ERR", "ACL", "SETUSER", "app", "+hotkeys")
		c.must("ACL", "SETUSER", "app", "on", "nopass", "+@all", "-@admin")
		c.must("AUTH", "app", "any")
		c.wantError("NOPERM", "HOTKEYS", "GET")
	})
}
