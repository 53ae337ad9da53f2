package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"redoubt/server"
)

// bounds holds the valid range of each numeric setting. The library interprets 0 as the default value, so an explicit 0
// must be rejected here.
var bounds = map[string]struct{ low, high int64 }{
	"maxclients":         {1, math.MaxUint32},
	"maxmemory-samples":  {1, math.MaxInt32},
	"lfu-log-factor":     {0, math.MaxInt32},
	"lfu-decay-time":     {0, math.MaxInt32},
	"proto-max-bulk-len": {server.BulkMaxMin, server.BulkMaxMax},
	"snapshot-log-bytes": {1, math.MaxInt64},
	"maxmemory-clients":  {1, math.MaxInt64},
	"archive-log-bytes":  {1, math.MaxInt64},
	"cache-bytes":        {1, math.MaxInt64},
	"election-timeout":   {1, math.MaxInt64},
	"heartbeat-interval": {1, math.MaxInt64},
	"request-timeout":    {1, math.MaxInt64},
	"stop-wait":          {0, math.MaxInt64},
	"max-staleness":      {0, math.MaxInt64},
}

// checkRange returns an error if the value of a setting is out of range.
func checkRange(name string, value int64) error {
	b, isBounded := bounds[name]
	switch {
	case !isBounded || b.low <= value && value <= b.high:
		return nil
	case b.high < math.MaxInt64:
		return fmt.Errorf("argument must be between %d and %d inclusive", b.low, b.high)
	case name == "stop-wait":
		return errors.New("it must not be negative; 0 is no wait")
	case b.low == 0:
		return errors.New("it must not be negative; 0 is no bound")
	}
	return errors.New("it must be more than 0")
}

// checkRanges returns an error for all settings that are out of range.
func (s *nodeFlags) checkRanges() error {
	values := map[string]int64{"maxclients": int64(s.Maxclients), "maxmemory-samples": s.MaxmemorySamples,
		"proto-max-bulk-len": int64(s.ProtoMaxBulkLen),
		"election-timeout":   int64(s.ElectionTimeout),
		"heartbeat-interval": int64(s.HeartbeatInterval), "request-timeout": int64(s.RequestTimeout), "max-staleness": int64(s.MaxStaleness)}
	values["stop-wait"] = int64(s.StopWait)
	values["archive-log-bytes"] = int64(s.ArchiveLogBytes)
	values["lfu-log-factor"], values["lfu-decay-time"] = s.LFULogFactor, s.LFUDecayTime
	if s.SnapshotLogBytes != nil {
		values["snapshot-log-bytes"] = int64(*s.SnapshotLogBytes)
	}
	if s.MaxmemoryClients != nil {
		values["maxmemory-clients"] = int64(*s.MaxmemoryClients)
	}
	if s.CacheBytes != nil {
		values["cache-bytes"] = int64(*s.CacheBytes)
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if err := checkRange(name, values[name]); err != nil {
			errs = append(errs, fmt.Errorf("--%s: %w", name, err))
		}
	}
	return errors.Join(errs...)
}
