package mover

import "redoubt/internal/cluster/gate"

const (
	// agreementMS is by how much the times of day of two shards may differ and still count as one clock.
	agreementMS = 10
	// comparisonsMax is how often the clocks are compared. A message that is delayed proves nothing.
	comparisonsMax = 32
)

// logClock is a reading of the time of a log. The zero value means that it is unknown.
type logClock struct {
	Time  int64
	Ahead int64 // see Node.LogAhead
}

func readLogClock(n Node) logClock {
	if !n.Leading() {
		return logClock{}
	}
	now, known := n.LogTime()
	if !known {
		return logClock{}
	}
	return logClock{Time: now, Ahead: n.LogAhead()}
}

func (c logClock) timeOfDay() int64 { return c.Time - c.Ahead }

// exactShift returns the shift that keeps all times of day. It returns nil unless a message has proved that the clock
// of the target is at most agreementMS ahead.
func (m *migration) exactShift() (*int64, error) {
	if m.node.Version() < gate.ExactTimes {
		return nil, nil
	}
	end := m.node.Clock() + max(m.fenceTimeout(), openTimeout)
	for i := 0; i < comparisonsMax && m.node.Clock() < end; i++ {
		sent := readLogClock(m.node)
		target, err := m.call(nil)
		if err != nil {
			return nil, err
		}
		answered := readLogClock(m.node)
		leadMax := target.Arrival.timeOfDay() - sent.timeOfDay()
		leadMin := target.Arrival.timeOfDay() - answered.timeOfDay()
		switch {
		case sent.Time == 0 || answered.Time == 0:
			return nil, errLeaderChanged
		case target.Arrival.Time == 0:
			m.node.Sleep(retryInterval)
		case leadMax < -agreementMS || leadMin > agreementMS:
			return nil, nil
		case leadMax <= agreementMS:
			return new(target.Arrival.Ahead - sent.Ahead), nil
		}
	}
	return nil, nil
}
