package nodetest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
)

// LogFilter stands between a node and its peers, and can withhold the log from it. Heartbeats and everything else pass,
// so the node knows that it is behind. It works with any build of the program, but not with TLS or a secret between the
// nodes.
type LogFilter struct {
	target      string
	withholding atomic.Bool
}

// FilterLog puts a LogFilter in front of a node that has not started yet.
func (c *Cluster) FilterLog(p *Process) *LogFilter {
	c.T.Helper()
	ln, err := Listen(c.Peers[p.ID-1])
	if err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(func() { _ = ln.Close() })
	// Peers that lose the node also try the port on which it listens, at the host from which it has connected. That
	// must be the filter.
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	f := &LogFilter{target: net.JoinHostPort("127.0.0.2", port)}
	probe, err := Listen("127.0.0.2:0")
	if err != nil {
		Missing(c.T, "the loopback address 127.0.0.2")
	}
	_ = probe.Close()
	p.Args = append(p.Args, "--raft-listen", f.target, "--raft-advertise", ln.Addr().String())
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			go f.carry(in)
		}
	}()
	return f
}

// Withhold drops all entries and snapshots from now on.
func (f *LogFilter) Withhold() { f.withholding.Store(true) }

// Release lets the node catch up.
func (f *LogFilter) Release() { f.withholding.Store(false) }

// Withholding reports whether entries are being dropped.
func (f *LogFilter) Withholding() bool { return f.withholding.Load() }

// The parts of the protocol between nodes that the filter knows. Upgrades depend on them too, so they do not change.
const (
	recordHeader = 8          // the length of the body, and its checksum
	appendFrame  = "\x01\x03" // begins the body of Raft's MsgApp
)

func (f *LogFilter) carry(in net.Conn) {
	defer in.Close()
	out, err := DialTCP(context.Background(), f.target, 0)
	if err != nil {
		return
	}
	defer out.Close()
	go func() {
		defer in.Close()
		_, _ = io.Copy(in, out)
	}()
	records := bufio.NewReader(in)
	opening, err := readRecord(records)
	if err != nil || f.Withholding() && bytes.Contains(opening, []byte(`"Snapshot":true`)) {
		return
	}
	_, err = out.Write(opening)
	for err == nil {
		var record []byte
		record, err = readRecord(records)
		if err == nil && (!f.Withholding() || !bytes.HasPrefix(record[recordHeader:], []byte(appendFrame))) {
			_, err = out.Write(record)
		}
	}
}

// readRecord returns a record with its header.
func readRecord(r *bufio.Reader) ([]byte, error) {
	header, err := r.Peek(recordHeader)
	if err != nil {
		return nil, err
	}
	record := make([]byte, recordHeader+binary.BigEndian.Uint32(header))
	_, err = io.ReadFull(r, record)
	return record, err
}
