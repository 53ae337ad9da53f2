package main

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
)

// sentinelOffset is the distance between a port for clients and the one for clients of Redis Sentinel: 26379 is beside 6379.
const sentinelOffset = 20000

// listenForSentinels opens a port for clients of Redis Sentinel beside each one for data, and has the other nodes tell
// its address.
func (s *nodeFlags) listenForSentinels(l *clientListeners, cfg *redoubt.Config) (err error) {
	l.sentinel, cfg.SentinelAdvertise, err = s.listenBeside(l.plain, s.SentinelPort, s.Listen, s.Advertise, cfg)
	if err != nil {
		return fmt.Errorf("--sentinel-port: %w", err)
	}
	l.sentinelTLS, cfg.SentinelTLSAdvertise, err = s.listenBeside(l.tls, s.TLSSentinelPort, s.TLSListen, s.TLSAdvertise, cfg)
	if err != nil {
		return fmt.Errorf("--tls-sentinel-port: %w", err)
	}
	return nil
}

// listenBeside opens the port beside a listener, and returns the address that clients are told. Unless the port was chosen,
// a node works without it: something else may have the address, such as a Redis Sentinel.
func (s *nodeFlags) listenBeside(data net.Listener, chosen *uint16, listen, advertise string, cfg *redoubt.Config) (ln net.Listener, told string, err error) {
	if data == nil || chosen != nil && *chosen == 0 {
		return nil, "", nil
	}
	host, _, _ := net.SplitHostPort(listen)
	toldHost, toldPort, _ := net.SplitHostPort(cmp.Or(advertise, data.Addr().String()))
	if advertise == "" {
		toldHost = host
	}
	port, toldAt := data.Addr().(*net.TCPAddr).Port+sentinelOffset, 0
	if n, err := strconv.Atoi(toldPort); err == nil {
		toldAt = n + sentinelOffset
	}
	if chosen != nil {
		port, toldAt = int(*chosen), int(*chosen)
	}
	switch {
	case port > math.MaxUint16:
		err = fmt.Errorf("%d is no port", port)
	case chosen == nil && s.needsPort(port, cfg):
		err = fmt.Errorf("the settings name port %d for something else", port)
	default:
		ln, err = s.listenAt(net.JoinHostPort(host, strconv.Itoa(port)))
	}
	switch {
	case err != nil && chosen != nil:
		return nil, "", err
	case err != nil:
		cfg.Logger.Warn("there is no port for clients of Redis Sentinel: --sentinel-port chooses another one, and 0 none", zap.Error(err))
		return nil, "", nil
	case toldAt <= math.MaxUint16:
		told = net.JoinHostPort(toldHost, strconv.Itoa(toldAt))
	}
	cfg.Logger.Info("listening for clients of Redis Sentinel", zap.Stringer("address", ln.Addr()))
	return ln, told, nil
}

// needsPort says whether the settings name a port for something else. What listens there may start later, such as another
// node on this machine.
func (s *nodeFlags) needsPort(port int, cfg *redoubt.Config) bool {
	addrs := append(slices.Collect(maps.Values(cfg.Cluster)), cfg.RaftListen, s.HTTPListen, s.TLSListen)
	return slices.ContainsFunc(addrs, func(addr string) bool {
		_, named, _ := net.SplitHostPort(addr)
		return named == strconv.Itoa(port)
	})
}
