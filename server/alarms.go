package server

import (
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/await"
	"redoubt/internal/system/cpu"
	"redoubt/internal/system/osenv"
)

// alarmInterval is how often the alarms are computed for the process log.
const alarmInterval = 2 * time.Second

// alarms returns the alarms of a node that has opened its data. It does not block.
func (s *Server) alarms(status *nodeinfo.Status) alarm.List {
	return alarm.Find(alarm.Facts{
		Now:          s.engine.TimeOfDay(),
		Status:       status,
		Memory:       s.engine.Memory(),
		Following:    s.source.Status(),
		Replication:  s.replicas.Status(),
		Shards:       s.shardSummary(),
		Stalled:      s.shards.Stalled(),
		Certificates: s.CertificateExpiry(),
		Waits:        s.waits.latest(),
		Throttled:    s.throttled.Load(),
		ClientsFull:  s.clients.isFull(),
		MaxClients:   s.clients.max.Load(),
		Script:       time.Duration(s.table.Scripts().OldestRead()) * time.Millisecond,
	})
}

// presentAlarms fetches the node's status and returns its alarms. It also works before the data is open.
func (s *Server) presentAlarms() alarm.List {
	if !s.IsOpen() {
		return s.openingAlarms()
	}
	status := s.engine.BriefStatus()
	return s.alarms(&status)
}

func (s *Server) openingAlarms() alarm.List {
	return alarm.OfOpening(s.engine.OpeningStall())
}

func (s *Server) logAlarms() {
	log := alarm.Log{Logger: s.cfg.Logger.Named("alarm")}
	for range await.Every(s.ctx, alarmInterval) {
		log.Update(s.presentAlarms())
	}
}

// sampleThrottling measures how often the process hits the CPU limit of its cgroup.
func (s *Server) sampleThrottling() {
	if s.cfg.env().Process != osenv.System.Process { // a simulated machine has no cgroup
		return
	}
	// The kernel only counts periods in which the cgroup ran. Without periodsMin, a single burst on an idle node would
	// look like heavy throttling.
	const window, periodsMin = 10 * time.Second, 100
	before := cpu.Read()
	for range await.Every(s.ctx, window) {
		now := cpu.Read()
		periods := max(int64(now.Periods-before.Periods), periodsMin)
		s.throttled.Store(100 * int64(now.Throttled-before.Throttled) / periods)
		before = now
	}
}
