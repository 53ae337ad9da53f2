package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"redoubt/server"
)

// bounds are the lowest and the highest value of settings. The packages below take 0 for the default, which a user who
// writes 0 does not mean.
var bounds = map[string]struct{ low, high int64 }{
	"maxclients":         {1, math.MaxUint32},
	"maxmemory-samples":  {1, math.MaxInt32},
	"lfu-log-factor":     {0, math.MaxInt32},
	"lfu-decay-time":     {0, math.MaxInt32},
	"proto-max-bulk-len": {server.BulkMaxMin, server.BulkMaxMax},
	"snapshot-log-bytes": {1, math.MaxInt64},
	"maxmemory-clients":  {1, math.MaxInt64},
	"cache-bytes":        {1, math.MaxInt64},
	"election-timeout":   {1, math.MaxInt64},
	"heartbeat-interval": {1, math.MaxInt64},
	"request-timeout":    {1, math.MaxInt64},
	"max-staleness":      {0, math.MaxInt64},
}

// checkRange returns what is wrong with the value of a setting.
func checkRange(name string, value int64) error {
	b, isBounded := bounds[name]
	switch {
	case !isBounded || b.low <= value && value <= b.high:
		return nil
	case b.high < math.MaxInt64:
		return fmt.Errorf("argument must be between %d and %d inclusive", b.low, b.high)
	case b.low == 0:
		return errors.New("it must not be negative; 0 is no bound")
	}
	return errors.New("it must be more than 0")
}

// checkRanges returns what is wrong with settings that are out of range.
func (s *nodeFlags) checkRanges() error {
	values := map[string]int64{"maxclients": int64(s.Maxclients), "maxmemory-samples": s.MaxmemorySamples,
		"proto-max-bulk-len": int64(s.ProtoMaxBulkLen),
		"maxmemory-clients":  int64(s.MaxmemoryClients), "election-timeout": int64(s.ElectionTimeout),
		"heartbeat-interval": int64(s.HeartbeatInterval), "request-timeout": int64(s.RequestTimeout), "max-staleness": int64(s.MaxStaleness)}
	values["lfu-log-factor"], values["lfu-decay-time"] = s.LFULogFactor, s.LFUDecayTime
	if s.SnapshotLogBytes != nil {
		values["snapshot-log-bytes"] = int64(*s.SnapshotLogBytes)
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
