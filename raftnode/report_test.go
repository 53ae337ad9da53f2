package raftnode

import (
	"slices"
	"testing"

	"redoubt/raftnode/transport"
)

// sentReports is a Transport that keeps the bodies of frameTail.
type sentReports struct {
	nowhere
	bodies [][]byte
}

func (s *sentReports) Send(_ uint64, _ transport.Class, frame ...[]byte) {
	if frame[0][0] == frameTail {
		s.bodies = append(s.bodies, frame[0][1:])
	}
}

// TestOnlyWholeReportsCount: below cluster version 3, release 0.11.0 repeats each report without the commit and the
// voters.
func TestOnlyWholeReportsCount(t *testing.T) {
	s, sent := newSteppedGroup(t), &sentReports{}
	s.peers.transport = sent
	s.receive(2, encodeNumbers(frameTail, 1, 1, 7, 3, 0, 5, 3, 1, 2))
	s.receive(2, encodeNumbers(frameTail, 1, 1, 7, 3, 0))
	s.run()
	if len(sent.bodies) != 1 {
		t.Fatalf("the answers are %v", sent.bodies)
	}
	s.receive(3, append([]byte{frameTail}, sent.bodies[0]...))
	s.run()
	others := s.loop.tail.ballot().others
	if len(others) != 2 || !others[0].incomplete || others[0].end != (Position{Index: 7, Term: 3}) ||
		!slices.Equal(others[0].voters, []uint64{1, 2}) || !slices.Equal(others[1].voters, []uint64{1, 2, 3}) {
		t.Errorf("the node knows %+v", others)
	}
}
