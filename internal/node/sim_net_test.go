package node

import (
	"errors"
	"hash/crc32"
	"io"
	"slices"

	"redoubt/raftnode/transport"
)

// simNet is the network of a simulation. It holds frames until the world delivers them.
type simNet struct {
	w       *world
	streams []*simStream // in the order of their first frame, so that it is the same in every run
	cut     map[[2]uint64]bool

	drop, twice, swap float64 // chances
}

// simStream is the stream of one class between two nodes. Frames arrive in order or not at all. Raft's own
// messages may arrive in any order, and twice.
type simStream struct {
	from, to uint64
	class    transport.Class
	frames   [][]byte
	boots    [2]int // of both ends when they said hello
	hello    transport.Hello
}

// streamFramesMax limits the frames in a stream. A real transport drops frames, too, if a peer does not accept
// them in time.
const streamFramesMax = 64

// frameRaft is the first byte of raft's messages.
const frameRaft = 1

func (n *simNet) send(from, to uint64, class transport.Class, frame []byte) {
	w := n.w
	if to > uint64(len(w.nodes)) || n.cut[[2]uint64{from, to}] || w.chance(n.drop) {
		return // the first: to one that has not heard yet that it is a member
	}
	i := slices.IndexFunc(n.streams, func(l *simStream) bool {
		return l.from == from && l.to == to && l.class == class
	})
	if i < 0 {
		i = len(n.streams)
		n.streams = append(n.streams, &simStream{from: from, to: to, class: class})
	}
	l := n.streams[i]
	if len(l.frames) >= streamFramesMax {
		return
	}
	l.frames = append(l.frames, slices.Clone(frame))
	if frame[0] == frameRaft && w.chance(n.twice) {
		l.frames = append(l.frames, slices.Clone(frame))
	}
	if k := len(l.frames); k > 1 && l.frames[k-2][0] == frameRaft && frame[0] == frameRaft && w.chance(n.swap) {
		l.frames[k-1], l.frames[k-2] = l.frames[k-2], l.frames[k-1]
	}
}

// deliver delivers the first frame of a stream, and returns whether there was one.
func (n *simNet) deliver() bool {
	var full []*simStream
	for _, l := range n.streams {
		if len(l.frames) > 0 && !n.w.nodes[l.to-1].paused {
			full = append(full, l)
		}
	}
	if len(full) == 0 {
		return false
	}
	l := full[n.w.rnd.IntN(len(full))]
	frame := l.frames[0]
	l.frames = l.frames[1:]
	from, to := n.w.nodes[l.from-1], n.w.nodes[l.to-1]
	if n.cut[[2]uint64{l.from, l.to}] || !to.up() || !n.connected(l, from, to) {
		return true
	}
	n.w.note("deliver %d->%d/%d %.64x, %d bytes, checksum %08x",
		l.from, l.to, l.class, frame, len(frame), crc32.ChecksumIEEE(frame))
	if !to.node.group.Receive(l.hello, frame) {
		l.boots = [2]int{}
	}
	return true
}

// connected repeats the hellos of both ends after one of them was started again.
func (n *simNet) connected(l *simStream, from, to *simNode) bool {
	if l.boots == [2]int{from.boots, to.boots} {
		return true
	}
	if !from.up() || !n.handshake(from, to) {
		return false
	}
	l.boots, l.hello = [2]int{from.boots, to.boots}, from.node.group.Hello(l.to)
	from.node.group.PeerUp(l.to)
	return true
}

// handshake reports whether two nodes admit each other. Only the node that connects learns of a refusal.
func (n *simNet) handshake(from, to *simNode) bool {
	for _, pair := range [][2]*simNode{{from, to}, {to, from}} {
		if err := pair[1].node.group.Admit(pair[0].node.group.Hello(pair[1].id)); err != nil {
			n.w.note("refused: %v", err)
			if refused := (*transport.RefusedError)(nil); errors.As(err, &refused) {
				from.node.group.Refused(to.id, refused)
			}
			return false
		}
	}
	return true
}

// lose drops the frames on their way to a node that has crashed.
func (n *simNet) lose(id uint64) {
	for _, l := range n.streams {
		if l.to == id {
			l.frames = nil
		}
	}
}

// loseFrom drops the frames that a node has sent.
func (n *simNet) loseFrom(id uint64) {
	for _, l := range n.streams {
		if l.from == id {
			l.frames = nil
		}
	}
}

// simTransport is one start of one node in the network.
type simTransport struct {
	node *simNode
	boot int
}

var errSimulated = errors.New("simulated failure")

func (t *simTransport) Start(transport.Handler) error { return nil }
func (t *simTransport) Close() error                  { return nil }

// SetPeers is part of raftnode.Transport. The streams to other nodes than the given ones need a new handshake.
func (t *simTransport) SetPeers(addrs map[uint64]string) {
	for _, l := range t.node.w.net.streams {
		if l.from == t.node.id && addrs[l.to] == "" {
			l.boots = [2]int{}
		}
	}
}

// Send is part of raftnode.Transport.
func (t *simTransport) Send(to uint64, class transport.Class, frame ...[]byte) {
	if !t.node.doomed && t.boot == t.node.boots {
		t.node.checkSent(frame[0])
		t.node.w.net.send(t.node.id, to, class, slices.Concat(frame...))
	}
}

// SendSnapshot is part of raftnode.Transport. The stream may break, carry a damaged chunk, or end with
// a crash of the receiver.
func (t *simTransport) SendSnapshot(to uint64, write func(emit func([]byte) error) error) error {
	w := t.node.w
	if to > uint64(len(w.nodes)) {
		return errSimulated
	}
	target := w.nodes[to-1]
	if t.node.doomed || w.net.cut[[2]uint64{t.node.id, to}] || !target.up() || target.paused {
		return errSimulated
	}
	if !w.net.handshake(t.node, target) {
		return errSimulated
	}
	// The snapshot would interrupt the draft, whose task would then run at the same time as the world.
	if slices.ContainsFunc(target.pending, func(op *simOp) bool { return op.logsPiece }) {
		return errSimulated
	}
	var chunks [][]byte
	if err := write(func(chunk []byte) error {
		chunks = append(chunks, slices.Clone(chunk))
		return nil
	}); err != nil {
		return err
	}
	breakAt := -1
	damaged := false
	crashLater := false
	switch kind := w.rnd.IntN(6); {
	case w.healed:
	case kind == 0:
		breakAt = w.rnd.IntN(len(chunks))
	case kind == 1:
		c := chunks[w.rnd.IntN(len(chunks))]
		c[w.rnd.IntN(len(c))] ^= 1 << w.rnd.IntN(8)
		damaged = true
	case kind == 2:
		target.armCrash()
	case kind == 3:
		crashLater = true
	}
	w.note("snapshot %d->%d: %d chunks, break %d, damaged %v", t.node.id, to, len(chunks), breakAt, damaged)
	next := func() ([]byte, error) {
		if breakAt == 0 {
			return nil, errSimulated
		}
		breakAt--
		if len(chunks) == 0 {
			return nil, io.EOF
		}
		c := chunks[0]
		chunks = chunks[1:]
		return c, nil
	}
	err := target.node.group.ReceiveSnapshot(t.node.id, next)
	if err == nil && damaged {
		w.fail("node %d accepted a damaged snapshot", to)
	}
	if err == nil {
		w.seen.snapshots++
		if crashLater {
			target.fuse = 1 + w.rnd.IntN(6) // while it installs it
		}
	}
	target.reap()
	if err == nil && !target.up() {
		return errSimulated // it crashed before it could say so
	}
	return err
}
