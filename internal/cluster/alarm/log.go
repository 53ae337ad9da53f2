package alarm

import (
	"slices"

	"go.uber.org/zap"
)

// Log writes a line when an alarm is raised, and one when it clears. A change counts once two consecutive updates
// show it, so an ordinary election leaves no lines.
type Log struct {
	Logger *zap.Logger

	previous, raised List
}

// Update is called periodically with the active alarms.
func (l *Log) Update(present List) {
	var raised List
	for _, a := range l.raised {
		if present.contains(a.ID) || l.previous.contains(a.ID) {
			raised = append(raised, a)
		} else {
			l.about(a).Info("alarm cleared")
		}
	}
	for _, a := range present {
		if l.previous.contains(a.ID) && !raised.contains(a.ID) {
			raised = append(raised, a)
			l.about(a).Warn("alarm raised", zap.String("evidence", a.Evidence), zap.String("remedy", a.Remedy))
		}
	}
	l.raised = raised
	l.previous = present
}

// about returns a logger with the alarm's fields. It avoids the keys "level" and "node", which already describe the log
// line and its writer.
func (l *Log) about(a Alarm) *zap.Logger {
	return l.Logger.With(zap.String("alarm", string(a.Name)), zap.String("severity", string(a.Level)),
		zap.Uint64("member", a.Node), zap.Uint64("peer", a.Peer), zap.Uint32("shard", uint32(a.Shard)))
}

func (l List) contains(id ID) bool {
	return slices.ContainsFunc(l, func(a Alarm) bool { return a.ID == id })
}
