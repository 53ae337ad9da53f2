package metric

import (
	"math"
	"slices"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/shard"
)

// infoSample returns a sample with everything that INFO can provide.
func infoSample() *Sample {
	s := &Sample{Baseline: &fsm.Stats{}}
	s.Status.Archive.State = nodeinfo.ArchiveShipping
	s.Server.HasPrograms = true
	s.Server.Shards = &shard.Summary{}
	s.Server.Replication = &nodeinfo.Replication{}
	return s
}

func TestEveryFieldHasAValue(t *testing.T) {
	for _, f := range Fields {
		if f.Text(infoSample()) == "" {
			t.Errorf("%s selects no time series, or reads what only a scrape provides", f.Name)
		}
	}
}

func TestFieldsAndMetricsAgree(t *testing.T) {
	s := infoSample()
	s.Status.Leader = math.MaxUint64
	s.Status.Corrupt = "the hash differs"
	s.Status.StalenessMS = -1
	s.Status.ClockSkewMS = -1500
	s.Status.LeaseReads = 3
	s.Status.RoundReads = 4
	s.Status.Archive.OldestAt = time.UnixMilli(7250)
	s.Status.FSM.ExpiredKeys = 10
	s.Baseline.ExpiredKeys = 8
	s.Server.Shards = nil

	var values Values
	values.Add(Commands, 1)
	values.Add(EvictedClients, 5)
	values.Add(BlockedClients, 6)
	values.ResetCounters()
	values.CopyTo(&s.Server)

	for _, c := range []struct {
		field, text string
		series      []float64
	}{
		{"raft_leader_id", "18446744073709551615", []float64{math.MaxUint64}},
		{"raft_corrupt", "1", []float64{1}},
		{"raft_staleness_ms", "-1", nil},
		{"raft_clock_skew_ms", "-1500", []float64{-1.5}},
		{"raft_lease_reads", "3", []float64{3, 4}},
		{"archive_oldest_time_ms", "7250", []float64{7}},
		{"expired_keys", "2", []float64{10}},
		{"shard_id", "", nil},
		{"total_commands_processed", "0", []float64{0}},
		{"evicted_clients", "5", []float64{5}},
		{"blocked_clients", "6", []float64{6}},
	} {
		f := Fields[slices.IndexFunc(Fields, func(f *Field) bool { return f.Name == c.field })]
		m := All[slices.IndexFunc(All, func(m *Metric) bool { return m.Name == f.MetricName })]
		var series []float64
		m.Read(s, func(v Value, _ ...string) { series = append(series, v.Number) })
		if text := f.Text(s); text != c.text || !slices.Equal(series, c.series) {
			t.Errorf("%s is %q and %s is %v, want %q and %v", f.Name, text, m.Name, series, c.text, c.series)
		}
	}
}
