package backend

import (
	"crypto/sha1"
	"encoding/hex"
	"slices"
	"strings"
	"unique"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

// These limit the number and total size of the scripts remembered per connection. The texts are interned.
const sentScriptsMax, sentBytesMax = 128, 2 << 20

// sentScripts remembers the scripts that a routed client has sent with EVAL, which stores a script on only one shard.
// Libraries such as ioredis switch to EVALSHA afterwards, and cannot recover from NOSCRIPT inside a transaction. The
// first transaction on each slot therefore carries the text instead of the digest. A shard can also fetch a missing
// script, but only with shard.Map.HomeCatalog, and not while the shard that holds it is down.
type sentScripts struct {
	all   []*sentScript // the oldest first
	bytes int

	// supplied are the scripts that the current transaction stores at the shard of slot.
	supplied []*sentScript
	slot     uint16
}

type sentScript struct {
	text   unique.Handle[string]
	digest string
	stored *slots.Set // slots whose shards are known to store the script; may be nil
	atHome bool
}

// noteScript updates the remembered scripts for an admitted call.
func (c *Client) noteScript(e *commands.Entry, args [][]byte) {
	switch e.Spec.Name {
	case "EVAL", "EVAL_RO":
		if v := c.cfg.Shards.View(); v != nil && len(v.Map.Shards) > 1 {
			c.scripts.add(args[1])
		}
	case "SCRIPT FLUSH":
		c.scripts = sentScripts{}
	}
}

func (l *sentScripts) add(text []byte) {
	if slices.ContainsFunc(l.all, func(s *sentScript) bool { return s.text.Value() == string(text) }) ||
		len(text) > sentBytesMax {
		return
	}
	digest := sha1.Sum(text)
	l.all = append(l.all, &sentScript{text: unique.Make(string(text)), digest: hex.EncodeToString(digest[:])})
	l.bytes += len(text)
	for len(l.all) > sentScriptsMax || l.bytes > sentBytesMax {
		l.bytes -= len(l.all[0].text.Value())
		l.all = slices.Delete(l.all, 0, 1)
	}
}

// supply turns the first queued EVALSHA of each script into an EVAL, unless its shard is known to have the script.
func (l *sentScripts) supply(queue []execute.Queued, entries *commands.Table, p *slots.Placement) {
	if len(l.all) == 0 {
		return
	}
	slot, keyed := firstSlot(queue, p)
	var supplied []*sentScript
	for i := range queue {
		q := &queue[i]
		s := l.calledBy(q)
		if s == nil || keyed && s.isStoredAt(slot) || slices.Contains(supplied, s) {
			continue
		}
		q.Args = slices.Concat([][]byte{
			[]byte(strings.Replace(q.Entry.Spec.Name, "SHA", "", 1)), []byte(s.text.Value()),
		}, q.Args[2:])
		q.Entry = entries.Find(q.Args)
		if q.Entry.Write { // a read between writes stores no script
			supplied = append(supplied, s)
		}
	}
	if !keyed {
		supplied = nil
	}
	l.supplied = supplied
	l.slot = slot
}

// mustSupply reports whether supply would replace a call of a transaction that has keys.
func (l *sentScripts) mustSupply(queue []execute.Queued, p *slots.Placement) bool {
	return len(l.all) > 0 && slices.ContainsFunc(queue, func(q execute.Queued) bool {
		s := l.calledBy(&q)
		if s == nil {
			return false
		}
		slot, _ := firstSlot(queue, p)
		return !s.isStoredAt(slot)
	})
}

// shareScripts stores the scripts that a transaction first sends and then calls by their digests. If it is split, those
// calls may reach their shards before the text reaches any, and the shards then fetch it from this one.
func (r routing) shareScripts(queue []execute.Queued) {
	if v := r.cfg.Shards.View(); v == nil || !v.Map.SplitKeys {
		return
	}
	texts := map[string][]byte{}
	for _, q := range queue {
		call := fsm.Call{Args: q.Args}
		sought := strings.ToLower(string(command.SoughtScript(call)))
		if text := texts[sought]; text != nil {
			delete(texts, sought)
			store := &fsm.Request{Calls: []fsm.Call{command.RememberCall(text)}, Users: fsm.Unchecked}
			_ = r.cfg.Engine.ForNode(store) // the calls report a script that is missing
		} else if name := q.Entry.Spec.Name; name == "EVAL" || name == "EVAL_RO" {
			texts[command.BroughtScript(call)] = q.Args[1]
		}
	}
}

// noteStored marks the scripts from the last supply as stored. Call it once their transaction has executed.
func (l *sentScripts) noteStored() {
	for _, s := range l.supplied {
		s.storedAt(l.slot)
	}
	l.supplied = nil
}

// Scripts returns the scripts that are remembered for the client, for AddScript at another node.
func (c *Client) Scripts() (texts [][]byte) {
	for _, s := range c.scripts.all {
		texts = append(texts, []byte(s.text.Value()))
	}
	return texts
}

// AddScript remembers a script that the client has sent to another node.
func (c *Client) AddScript(text []byte) { c.scripts.add(text) }

// calledBy returns the remembered script that an EVALSHA refers to, or nil.
func (l *sentScripts) calledBy(q *execute.Queued) *sentScript {
	if !strings.HasPrefix(q.Entry.Spec.Name, "EVALSHA") {
		return nil
	}
	digest := strings.ToLower(string(q.Args[1]))
	for _, s := range l.all {
		if s.digest == digest {
			return s
		}
	}
	return nil
}

func (s *sentScript) isStoredAt(slot uint16) bool {
	return slot == slots.Home && s.atHome || s.stored != nil && s.stored.Has(slot)
}

func (s *sentScript) storedAt(slot uint16) {
	if slot == slots.Home {
		s.atHome = true
		return
	}
	stored := slots.Range{First: slot, Last: slot}.Set()
	if s.stored != nil {
		stored = stored.Union(*s.stored)
	}
	s.stored = &stored
}

func firstSlot(queue []execute.Queued, p *slots.Placement) (slot uint16, keyed bool) {
	for i := range queue {
		scope, slot := queuedCall(&queue[i]).Scope(p)
		if scope == router.BySlot && queue[i].IsForEngine() {
			return slot, true
		}
	}
	return 0, false
}
