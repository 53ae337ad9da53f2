package daemon

import (
	"net"
	"strconv"
	"testing"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/settings"
	"redoubt/internal/system/osenv"
)

const dataPort = 9379

// dataListener is one for data, as far as its address.
type dataListener struct{ net.Listener }

func (dataListener) Addr() net.Addr { return &net.TCPAddr{Port: dataPort} }

// The port for clients of Redis Sentinel is an extra. It must not take one that a node needs, of this or another one.
func TestSentinelPortLeavesOthers(t *testing.T) {
	beside := "127.0.0.1:" + strconv.Itoa(dataPort+sentinelOffset)
	for _, cfg := range []redoubt.Config{
		{RaftListen: beside}, {Cluster: map[uint64]string{1: "127.0.0.1:9380", 2: beside}},
	} {
		cfg.Logger = zap.NewNop()
		s := &settings.Node{Env: osenv.System}
		s.Server.Listen = "127.0.0.1:" + strconv.Itoa(dataPort)
		l := clientListeners{plain: dataListener{}}
		if err := listenForSentinels(s, &l, &cfg); err != nil || l.sentinel != nil || cfg.SentinelAdvertise != "" {
			t.Errorf("%+v: listens at %v, told as %q: %v", cfg, l.sentinel, cfg.SentinelAdvertise, err)
		}
	}
}
