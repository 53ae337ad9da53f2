package settings

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// TestReconcile starts a node whose only peer has the given values, or is silent. The cluster version has no
// record of startup values yet.
func TestReconcile(t *testing.T) {
	limit := Values{"maxmemory": "100"}
	for name, c := range map[string]struct {
		own, peer       Values
		version         uint32
		logged, warning string
	}{
		"agreed": {limit, limit, gate.Clones, "[SETCONFIG ONCE maxmemory 100]", ""},
		"explicit default": {limit, Values{"maxmemory": "100", "maxmemory-samples": "5"}, gate.Clones,
			"[SETCONFIG ONCE maxmemory 100]", ""},
		"other policy": {limit, Values{"maxmemory": "100", "maxmemory-policy": "allkeys-lru"}, gate.Clones, "",
			"other values"},
		"peer without flag": {limit, Values{}, gate.Clones, "", "other values"},
		"silent peer":       {limit, nil, gate.Clones, "", "some are down"},
		"only defaults":     {Values{"appendfsync": "always"}, nil, gate.Clones, "", ""},
		"old version": {Values{"appendfsync": "everysec"}, Values{"appendfsync": "everysec"},
			gate.First, "", "too old"},
		"newer value": {Values{"replicate-for": "redis-7.4"}, Values{"replicate-for": "redis-7.4"},
			gate.Replicas, "", "too old"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				core, warnings := observer.New(zap.WarnLevel)
				cluster := fsm.Settings{Version: c.version, Packing: fsm.DefaultPacking}
				logged := ""
				offer := NewOffer(c.own)
				r := &Reconciler{
					Offer:    offer,
					Logger:   zap.New(core),
					CatchUp:  func(context.Context) error { return nil },
					Settings: func() fsm.Settings { return cluster },
					Others:   func() []uint64 { return []uint64{2} },
					Notify: func(question []byte) {
						if c.peer != nil {
							offer.Heard(2, NewOffer(c.peer).Heard(1, question[1:])[1:])
						}
					},
					Log: func(calls ...fsm.Call) (resp.Reply, error) {
						logged += fmt.Sprintf("%s", calls[0].Args)
						cluster.Limit = fsm.DefaultLimit
						cluster.Limit.MaxMemory = 100
						return resp.OK, nil
					},
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				r.Run(ctx, func() {})
				if logged != c.logged {
					t.Errorf("logged %q, want %q", logged, c.logged)
				}
				if all := warnings.All(); len(all) != min(len(c.warning), 1) ||
					len(all) > 0 && !strings.Contains(all[0].Message, c.warning) {
					t.Errorf("warnings %v, want %q", all, c.warning)
				}
			})
		})
	}
}
