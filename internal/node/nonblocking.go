package node

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/raftnode"
)

// TryRead and BeginWrite are non-blocking forms of Do, for a server whose event loops have many clients each.
// After command.MustWait they have left the request as it was, and Do has to execute it.

// TryRead answers reads from memory if this node leads and has its lease. After command.Later it calls ready
// once. The caller then calls TryRead again with passed set, or Do after an error. ready must not block.
func (n *Node) TryRead(req *fsm.Request, passed bool, ready func(error)) command.Progress {
	if n.group.Corrupt() != "" || n.lacksCommands() || req.Local || n.cfg.Reads == ReadsLocal {
		return command.MustWait
	}
	if !passed {
		now, soon := n.group.TryReadBarrier(ready)
		switch {
		case soon:
			return command.Later
		case !now:
			return command.MustWait
		}
	}
	now, known := n.group.LogTime()
	if !known {
		return command.MustWait
	}
	done, err := n.state.TryRead(req, now)
	if !done || n.readResult(req, err) != nil || n.group.Corrupt() != "" {
		req.Discard()
		return command.MustWait // Do meets the same error and can return it
	}
	n.publishKeyMisses(req)
	return command.Done
}

// BeginWrite begins a request with a write among its calls. After command.Later it calls done once, with the
// error that Do would return. done must not block.
func (n *Node) BeginWrite(req *fsm.Request, done func(error)) command.Progress {
	if n.group.Corrupt() != "" || n.lacksCommands() || n.group.Space() != raftnode.SpaceOK || n.ctx.Err() != nil || mayBeLarge(req) ||
		n.founding.lasts.Load() {
		return command.MustWait
	}
	size := int64(0)
	if m := n.state.Memory(); m.MaxMemory > 0 {
		size = n.addedBytes(req)
		if size > 0 && !n.room.tryAdd(m, size) {
			return command.MustWait
		}
	}
	p := n.proposal(req)
	finish := func(err error) {
		if size > 0 {
			n.room.remove(size)
		}
		if err == nil && n.group.Corrupt() != "" { // as in run
			err = command.ErrUncertain
		}
		done(err)
	}
	n.group.ProposeAsync(p, func(err error) {
		if err = n.proposed(p, req, err); err == nil && req.Postponed {
			go func() {
				if !req.Held {
					err = n.writeRest(req)
				}
				if err == nil && req.Held {
					n.room.remove(size)
					size = 0
					err = n.runHeld(req)
				}
				finish(err)
			}()
			return
		}
		finish(err)
	})
	return command.Later
}

// Awaited returns for how many more writes the next entry is likely to wait.
func (n *Node) Awaited() int { return n.group.Awaited() }
