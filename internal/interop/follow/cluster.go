package follow

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/fsm"
	"redoubt/internal/command/following"
)

// Each master of a Redis Cluster sends the keys of its own slots. A key that migrates is deleted by one master and
// written by another, and nothing orders the two connections. A batch that may hold a part of a migration is therefore
// logged only if the master's slots have not changed and are not migrating. The cluster starts a new full sync when the
// migration is over.

var errSlotsMove = errors.New("slots of the Redis Cluster are moving: following resumes when they have stopped")

// settleTime is how long the slots must have stayed in place before a migration counts as over. Tools move one slot
// after another, and no slot is migrating in between.
const settleTime = 3 * time.Second

// awaitSettled delays the full sync after slots have moved, and returns an error if they move again during the wait.
func (t *turn) awaitSettled(ctx context.Context, before *following.Following, masters []following.Master) error {
	same := slices.EqualFunc(masters, before.Copy.Masters, func(a, b following.Master) bool {
		return a.Slots == b.Slots
	})
	isFirstAttempt := len(before.Copy.Masters) == 0 && before.Link.Problem == ""
	if masters[0].Slots == "" || same || isFirstAttempt {
		return nil
	}
	sleep(ctx, settleTime)
	for i := range masters {
		if err := t.visit(ctx, masters[i].Addr,
			func(s *source) error { return s.checkSlots(masters[i].Slots) }); err != nil {
			return err
		}
	}
	return nil
}

// clusterNode is a line of CLUSTER NODES.
type clusterNode struct {
	id, addr, master string
	myself           bool
	slots            string
}

// nodes returns the cluster's nodes as reported by CLUSTER NODES. addr is the address of s.
func (s *source) nodes(addr string) (nodes []clusterNode, err error) {
	text, err := redis.String(s.do("CLUSTER", "NODES"))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) < 8 {
			return nil, fmt.Errorf("CLUSTER NODES has the line %.100q", line)
		}
		n := clusterNode{
			id:     words[0],
			master: words[3],
			myself: strings.Contains(words[2], "myself"),
			slots:  strings.Join(words[8:], " "),
		}
		n.addr, _, _ = strings.Cut(words[1], "@")
		if host, port, found := strings.CutLast(n.addr, ":"); n.myself {
			n.addr = addr // the node may not know its own address
		} else if found {
			n.addr = net.JoinHostPort(host, port)
		}
		n.addr = following.Printable(n.addr)
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// clusterMasters returns the masters that own slots, sorted by their first slot.
func (s *source) clusterMasters(addr string) (masters []following.Master, err error) {
	nodes, err := s.nodes(addr)
	if err != nil {
		return nil, err
	}
	var taken slotSet
	for _, n := range nodes {
		if n.slots == "" {
			continue
		}
		if err := taken.add(n.slots); err != nil {
			return nil, err
		}
		m := following.Master{Addr: n.addr, Slots: n.slots, Peers: []string{}}
		for _, replica := range nodes {
			if replica.master == n.id {
				m.Peers = append(m.Peers, replica.addr)
			}
		}
		masters = append(masters, m)
	}
	if masters == nil {
		return nil, errors.New("no node of its Redis Cluster has slots")
	}
	slices.SortFunc(masters, func(a, b following.Master) int {
		return cmp.Compare(firstSlot(a.Slots), firstSlot(b.Slots))
	})
	return masters, nil
}

func firstSlot(slots string) int {
	first, _ := strconv.Atoi(slots[:strings.IndexAny(slots+" ", "- ")])
	return first
}

// checkSlots returns an error unless the server is the master of exactly these slots, none of which is moving.
func (s *source) checkSlots(slots string) error {
	nodes, err := s.nodes("")
	if err != nil {
		return err
	}
	switch i := slices.IndexFunc(nodes, func(n clusterNode) bool { return n.myself }); {
	case i < 0 || nodes[i].slots == "":
		return errors.New("it is no longer a master of its Redis Cluster")
	case nodes[i].slots != slots:
		return errSlotsMove
	}
	return nil
}

// slotSet is a set of hash slots.
type slotSet [fsm.Slots]bool

// add adds slots given in CLUSTER NODES format. It fails if any is already in the set.
func (set *slotSet) add(slots string) error {
	for word := range strings.FieldsSeq(slots) {
		if strings.HasPrefix(word, "[") {
			return errSlotsMove
		}
		first, last, _ := strings.Cut(word, "-")
		from, errFrom := strconv.ParseUint(first, 10, 16)
		to, errTo := strconv.ParseUint(cmp.Or(last, first), 10, 16)
		if errFrom != nil || errTo != nil || from > to || to >= fsm.Slots || slices.Contains(set[from:to+1], true) {
			return fmt.Errorf("CLUSTER NODES has the slots %.100q", word)
		}
		for slot := from; slot <= to; slot++ {
			set[slot] = true
		}
	}
	return nil
}

// has reports whether key's slot is in the set. A nil set contains every slot.
func (set *slotSet) has(key []byte) bool { return set == nil || set[fsm.Slot(key)] }
