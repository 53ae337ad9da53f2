// Package delay has a TCP proxy that imitates the distance between two machines, and the precise sleep that it needs.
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
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			go delayConn(in, target, startWait, delayOf)
		}
	}()
	return ln, nil
}

func delayConn(in net.Conn, target string, startWait time.Duration, delayOf func(first []byte) time.Duration) {
	defer in.Close()
	out, err := net.Dial("tcp", target)
	for end := time.Now().Add(startWait); err != nil && time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
		out, err = net.Dial("tcp", target)
	}
	if err != nil {
		return
	}
	in, out = Direct(in), Direct(out)
	first := make([]byte, 64<<10)
	n, _ := in.Read(first) // after an error the next read fails, too
	delay := delayOf(first[:n])
	go carry(out, in, first[:n], delay)
	carry(in, out, nil, delay)
}

// carry writes first, and then all that src sends, to dst after a delay. It closes dst at the end.
func carry(dst, src net.Conn, first []byte, delay time.Duration) {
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
		Until(c.due)
		if _, err := dst.Write(c.data); err != nil {
			_ = src.Close()
		}
	}
	_ = dst.Close()
}
