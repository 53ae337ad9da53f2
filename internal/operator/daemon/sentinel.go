package daemon

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"strconv"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/settings"
)

// sentinelOffset is the offset from a client port to its Sentinel port: 6379 maps to 26379.
const sentinelOffset = 20000

// listenForSentinels opens a Sentinel port for each client listener, and stores the addresses to advertise in cfg.
func listenForSentinels(s *settings.Node, l *clientListeners, cfg *redoubt.Config) (err error) {
	l.sentinel, cfg.SentinelAdvertise, err = listenBeside(s, l.plain, s.SentinelPort, s.Server.Listen,
		s.Server.Advertise, cfg)
	if err != nil {
		return fmt.Errorf("--sentinel-port: %w", err)
	}
	l.sentinelTLS, cfg.SentinelTLSAdvertise, err = listenBeside(s, l.tls, s.TLSSentinelPort, s.Server.TLS.Listen,
		s.Server.TLS.Advertise, cfg)
	if err != nil {
		return fmt.Errorf("--tls-sentinel-port: %w", err)
	}
	return nil
}

// listenBeside opens the Sentinel port that belongs to a client listener, and returns the address to advertise. A
// failure is an error only if the user chose the port: the default port may be in use, for example by a real Redis
// Sentinel.
func listenBeside(
	s *settings.Node, data net.Listener, chosen *uint16, listen, advertise string, cfg *redoubt.Config,
) (ln net.Listener, advertised string, err error) {
	if data == nil || chosen != nil && *chosen == 0 {
		return nil, "", nil
	}
	host, _, _ := net.SplitHostPort(listen)
	advertisedHost, advertisedPort, _ := net.SplitHostPort(cmp.Or(advertise, data.Addr().String()))
	if advertise == "" {
		advertisedHost = host
	}
	port := data.Addr().(*net.TCPAddr).Port + sentinelOffset
	sentinelPort := 0
	if n, err := strconv.Atoi(advertisedPort); err == nil {
		sentinelPort = n + sentinelOffset
	}
	if chosen != nil {
		port, sentinelPort = int(*chosen), int(*chosen)
	}
	switch {
	case port > math.MaxUint16:
		err = fmt.Errorf("%d is not a valid port", port)
	case chosen == nil && needsPort(s, port, cfg):
		err = fmt.Errorf("the settings name port %d for something else", port)
	default:
		ln, err = listenAt(s, net.JoinHostPort(host, strconv.Itoa(port)))
	}
	switch {
	case err != nil && chosen != nil:
		return nil, "", err
	case err != nil:
		cfg.Logger.Warn("there is no port for clients of Redis Sentinel: --sentinel-port chooses another port, "+
			"and 0 disables it", zap.Error(err))
		return nil, "", nil
	case sentinelPort <= math.MaxUint16:
		advertised = net.JoinHostPort(advertisedHost, strconv.Itoa(sentinelPort))
	}
	cfg.Logger.Info("listening for clients of Redis Sentinel", zap.Stringer("address", ln.Addr()))
	return ln, advertised, nil
}

// needsPort reports whether the settings assign a port to something else. The owner of that port, such as another node
// on this machine, may start later.
func needsPort(s *settings.Node, port int, cfg *redoubt.Config) bool {
	addrs := append(slices.Collect(maps.Values(cfg.Cluster)), cfg.RaftListen, s.HTTPListen, s.Server.TLS.Listen)
	return slices.ContainsFunc(addrs, func(addr string) bool {
		_, named, _ := net.SplitHostPort(addr)
		return named == strconv.Itoa(port)
	})
}
