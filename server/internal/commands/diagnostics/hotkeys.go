package diagnostics

import (
	"encoding/json"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/monitoring/hotkeys"
	"redoubt/server/internal/syntax"
)

// Each node tracks the calls that it serves. Between nodes, HOTKEYS START takes hotkeys.Options, and HOTKEYS GET
// returns a hotkeys.Report, both in JSON.

func (f *Family) hotKeysStart(c Client, args [][]byte) resp.Reply {
	o := hotkeys.Options{Began: time.Now().UnixNano()}
	var err error
	switch {
	case c.Relayed().IsCall():
		err = json.Unmarshal(args[len(args)-1], &o)
	case f.isTracking(c):
		return syntax.Errorf("hotkey tracking session already in progress")
	case c.SpeaksCluster():
		err = o.Parse(args[2:], new(f.servedSlots(c)))
	default:
		err = o.Parse(args[2:], nil)
	}
	if err != nil {
		return syntax.Errorf("%s", err)
	}
	f.Recorder.HotKeys.Start(o)
	encoded, _ := json.Marshal(o) // cannot fail: the fields are plain
	f.askTrackers(c, "START", encoded)
	return resp.OK
}

func (f *Family) hotKeysStop(c Client, _ [][]byte) resp.Reply {
	stopped := f.Recorder.HotKeys.Stop()
	for _, answer := range f.askTrackers(c, "STOP") {
		stopped = stopped || answer.Kind == resp.Simple
	}
	if !stopped {
		return resp.Nil
	}
	return resp.OK
}

func (f *Family) hotKeysReset(c Client, _ [][]byte) resp.Reply {
	if f.isTracking(c) {
		return syntax.Errorf("hotkey tracking session in progress, stop tracking first")
	}
	f.Recorder.HotKeys.Reset()
	f.askTrackers(c, "RESET")
	return resp.OK
}

func (f *Family) hotKeysGet(c Client, _ [][]byte) resp.Reply {
	report := f.hotKeysReport(c)
	switch {
	case report == nil:
		return resp.Nil
	case c.Relayed().IsCall():
		encoded, _ := json.Marshal(report) // cannot fail: the fields are plain
		return resp.NewBulk(encoded)
	}
	return report.Reply(f.servedSlots(c))
}

func (f *Family) isTracking(c Client) bool {
	report := f.hotKeysReport(c)
	return report != nil && report.Active
}

// hotKeysReport merges the reports from all responding nodes. It returns nil if no node has a report.
func (f *Family) hotKeysReport(c Client) *hotkeys.Report {
	sum := f.Recorder.HotKeys.Report()
	for _, answer := range f.askTrackers(c, "GET") {
		if report := new(hotkeys.Report); json.Unmarshal(answer.Bytes, report) == nil {
			sum = hotkeys.Merge(sum, report)
		}
	}
	return sum
}

func (f *Family) askTrackers(c Client, subcommand string, args ...[]byte) []resp.Reply {
	if commands.SeesOneNode(c) {
		return nil
	}
	return f.Peers.Ask(c, append([][]byte{[]byte("HOTKEYS"), []byte(subcommand)}, args...))
}

// servedSlots returns the slots that the client can use through this node.
func (f *Family) servedSlots(c Client) slots.Set {
	if v := f.Shards.View(); v != nil && c.SpeaksCluster() {
		return v.Owned
	}
	return slots.Range{Last: slots.Count - 1}.Set()
}
