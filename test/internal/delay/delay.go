// Package delay provides a TCP proxy that adds network latency, and the high-resolution sleep that it relies on.
package delay

import (
	"net"
	"time"
)

// Proxy passes connections on to target until the listener is closed. delayOf sees the first bytes of each connection,
// and returns how long data takes in either direction. As on a long cable, the delay does not limit the throughput.
// A connection waits up to startWait for the target to listen.
func Proxy(target string, startWait time.Duration, delayOf func(first []byte) time.Duration) (net.Listener, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	dial := func() (net.Conn, error) {
		conn, err := net.Dial("tcp", target)
		for end := time.Now().Add(startWait); err != nil && time.Now().Before(end); {
			time.Sleep(10 * time.Millisecond)
			conn, err = net.Dial("tcp", target)
		}
		return conn, err
	}
	go Forwarder{Dial: dial, DelayOf: delayOf, SleepUntil: Until}.Serve(ln)
	return ln, nil
}

// Forwarder is Proxy for any network and clock.
type Forwarder struct {
	Dial       func() (net.Conn, error) // connects to the target
	DelayOf    func(first []byte) time.Duration
	SleepUntil func(time.Time)
}

// Serve forwards connections until the listener is closed.
func (f Forwarder) Serve(ln net.Listener) {
	for {
		in, err := ln.Accept()
		if err != nil {
			return
		}
		go f.forward(in)
	}
}

func (f Forwarder) forward(in net.Conn) {
	defer in.Close()
	out, err := f.Dial()
	if err != nil {
		return
	}
	in, out = Direct(in), Direct(out)
	first := make([]byte, 64<<10)
	n, _ := in.Read(first) // after an error the next read fails, too
	delay := f.DelayOf(first[:n])
	go f.carry(out, in, first[:n], delay)
	f.carry(in, out, nil, delay)
}

// carry writes first, and then all that src sends, to dst after a delay. It closes dst at the end.
func (f Forwarder) carry(dst, src net.Conn, first []byte, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	line := make(chan chunk, 1024)
	line <- chunk{first, time.Now().Add(delay)}
	go func() {
		defer close(line)
		for buf := make([]byte, 64<<10); ; {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			line <- chunk{append([]byte(nil), buf[:n]...), time.Now().Add(delay)}
		}
	}()
	for c := range line {
		f.SleepUntil(c.due)
		if _, err := dst.Write(c.data); err != nil {
			_ = src.Close()
		}
	}
	_ = dst.Close()
}
