package topology

import (
	"fmt"
	"strconv"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/syntax"
)

// ErrNoMaster is the reply to a SENTINEL command that names an unknown master.
var ErrNoMaster = resp.NewError("ERR No such master with that name")

// SentinelAddr implements SENTINEL GET-MASTER-ADDR-BY-NAME. While there is no leader it returns the last
// known one, as a Sentinel does before a failover.
func (c *Cluster) SentinelAddr(args [][]byte) resp.Reply {
	master := c.Nodes.Master()
	if string(args[2]) != c.cfg.MasterName || master == nil {
		return resp.NilArray
	}
	return resp.BulkArray([]string{master.Host, strconv.Itoa(master.Port)})
}

// quorum returns how many voters are up, and how many are needed to elect a leader. Without a leader, this node only
// counts itself as up.
func (c *Cluster) quorum() (usable, needed int) {
	voters := 0
	for _, p := range c.Nodes {
		if !p.Voter {
			continue
		}
		voters++
		if p.Self || !p.Down && c.View.Leader != 0 {
			usable++
		}
	}
	return usable, voters/2 + 1
}

// SentinelQuorum implements SENTINEL CKQUORUM.
func (c *Cluster) SentinelQuorum(_ [][]byte) resp.Reply {
	usable, needed := c.quorum()
	if usable < needed {
		return resp.NewError(fmt.Sprintf("NOQUORUM %d usable Sentinels. Not enough available Sentinels to reach "+
			"the specified quorum for this master. Not enough available Sentinels to reach the majority and "+
			"authorize a failover", usable))
	}
	return resp.NewSimple(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached",
		usable))
}

// SentinelIsDown implements SENTINEL IS-MASTER-DOWN-BY-ADDR. It never grants a vote.
func (c *Cluster) SentinelIsDown(args [][]byte) resp.Reply {
	port, ok := fsm.ParseInt(args[3])
	if _, epochOK := fsm.ParseInt(args[4]); !ok || !epochOK {
		return syntax.ErrNotInteger
	}
	down := int64(0)
	if p := c.Nodes.Master(); p != nil && p.Host == string(args[2]) && int64(p.Port) == port && c.View.Leader == 0 {
		down = 1
	}
	return resp.ArrayOf(resp.NewInt(down), resp.NewBulkString("*"), resp.NewInt(0))
}

// SentinelMasters implements SENTINEL MASTERS.
func (c *Cluster) SentinelMasters(args [][]byte) resp.Reply {
	if master := c.SentinelMaster(args); !master.IsError() {
		return resp.ArrayOf(master)
	}
	return resp.NewArray(nil)
}

// fields collects names and values. Sentinels send all of them as strings.
type fields []resp.Reply

func (f *fields) add(name string, value any) {
	*f = append(*f, resp.NewBulkString(name), resp.NewBulkString(fmt.Sprint(value)))
}

// begin adds the leading fields common to all node descriptions.
func (f *fields) begin(name string, p *Node, flags string) {
	ago := p.Heard.Milliseconds()
	f.add("name", name)
	f.add("ip", p.Host)
	f.add("port", p.Port)
	f.add("runid", p.Name)
	f.add("flags", flags)
	f.add("link-pending-commands", 0)
	f.add("link-refcount", 1)
	f.add("last-ping-sent", 0)
	f.add("last-ok-ping-reply", ago)
	f.add("last-ping-reply", ago)
	if p.Down {
		f.add("s-down-time", max(0, ago-downAfter.Milliseconds()))
	}
	f.add("down-after-milliseconds", downAfter.Milliseconds())
}

// reported adds further fields that masters and replicas have in common.
func (f *fields) reported(uptime time.Duration, p *Node, role string) {
	f.add("info-refresh", p.Heard.Milliseconds())
	f.add("role-reported", role)
	f.add("role-reported-time", uptime.Milliseconds())
}

// SentinelMaster implements SENTINEL MASTER.
func (c *Cluster) SentinelMaster(_ [][]byte) resp.Reply {
	master := c.Nodes.Master()
	if master == nil {
		return ErrNoMaster
	}
	flags := "master"
	if c.View.Leader == 0 {
		flags = "s_down,o_down,master"
	}
	_, needed := c.quorum()
	var f fields
	f.begin(c.cfg.MasterName, master, flags)
	f.reported(time.Since(c.cfg.Started), master, "master")
	f.add("config-epoch", c.View.Term)
	f.add("num-slaves", len(c.Nodes.Replicas()))
	f.add("num-other-sentinels", len(c.Nodes.Others()))
	f.add("quorum", needed)
	f.add("failover-timeout", (10 * time.Second).Milliseconds())
	f.add("parallel-syncs", 1)
	return resp.NewMap(f)
}

// downFlags returns the flags of a node that is not the master.
func downFlags(p *Node, kind string) string {
	if p.Down {
		return "s_down," + kind + ",disconnected"
	}
	return kind
}

// ReplicaPriority returns Redis's replica-priority of a node. Sentinels never promote a replica with priority 0.
func ReplicaPriority(voter bool) int {
	if voter {
		return 100
	}
	return 0
}

// SentinelReplicas implements SENTINEL REPLICAS.
func (c *Cluster) SentinelReplicas(_ [][]byte) resp.Reply {
	master := c.Nodes.Master()
	if master == nil {
		return ErrNoMaster
	}
	list := []resp.Reply{}
	for _, p := range c.Nodes.Replicas() {
		link := "ok"
		if p.Down || c.View.Leader == 0 {
			link = "err"
		}
		var f fields
		f.begin(p.Addr(), &p, downFlags(&p, "slave"))
		f.reported(time.Since(c.cfg.Started), &p, "slave")
		f.add("master-link-down-time", 0)
		f.add("master-link-status", link)
		f.add("master-host", master.Host)
		f.add("master-port", master.Port)
		f.add("slave-priority", ReplicaPriority(p.Voter))
		f.add("slave-repl-offset", p.Match)
		f.add("replica-announced", 1)
		list = append(list, resp.NewMap(f))
	}
	return resp.NewArray(list)
}

// SentinelOthers implements SENTINEL SENTINELS.
func (c *Cluster) SentinelOthers(_ [][]byte) resp.Reply {
	list := []resp.Reply{}
	for _, p := range c.Nodes.Others() {
		p.Host, p.Port = c.sentinelAddr(&p)
		var f fields
		f.begin(p.Name, &p, downFlags(&p, "sentinel"))
		f.add("last-hello-message", p.Heard.Milliseconds())
		f.add("voted-leader", "?")
		f.add("voted-leader-epoch", c.View.Term)
		list = append(list, resp.NewMap(f))
	}
	return resp.NewArray(list)
}

// sentinelAddr returns the address at which another node answers as a Sentinel. That is its data port if it has no
// Sentinel port.
func (c *Cluster) sentinelAddr(p *Node) (host string, port int) {
	addr := p.SentinelAddr
	if c.tls {
		addr = p.SentinelTLSAddr
	}
	host, port = syntax.SplitAddr(addr)
	if host == "" {
		return p.Host, p.Port
	}
	return host, port
}
