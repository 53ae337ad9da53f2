package poller

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"testing"
	"unsafe"

	"redoubt/test/nodetest"
)

func TestKernelStructures(t *testing.T) {
	if request, result := unsafe.Sizeof(aioRequest{}), unsafe.Sizeof(aioResult{}); request != 64 || result != 32 {
		t.Errorf("a request has %d bytes and a result %d", request, result)
	}
}

// withBatch runs a test with and without io_submit, and with sockets for a full batch.
func withBatch(t *testing.T, test func(t *testing.T, p *epoller, all []Op, own, clients []net.Conn)) {
	for _, refused := range []bool{false, true} {
		t.Run(fmt.Sprint("refused=", refused), func(t *testing.T) {
			p, err := newEpoller()
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			p.batch.aio.refused = refused
			all := make([]Op, BatchMax)
			own := make([]net.Conn, BatchMax)
			clients := make([]net.Conn, BatchMax)
			for i := range all {
				conn, client := nodetest.Sockets(t)
				all[i].Socket, _ = conn.SyscallConn()
				own[i] = conn
				clients[i] = client
			}
			test(t, p, all, own, clients)
			if p.batch.aio.refused && !refused {
				t.Skip("this system has no io_submit for sockets")
			}
		})
	}
}

// reset closes a connection so that its other end gets an error.
func reset(client net.Conn) {
	_ = client.(*net.TCPConn).SetLinger(0)
	client.Close()
}

// awaitEvent returns when a socket has data or has ended.
func awaitEvent(t *testing.T, of *Op) {
	p, err := newEpoller()
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Add(of.Socket, 0); err != nil {
		t.Fatal(err)
	}
	p.Poll(true)
}

// Each transfer gets the bytes of its own socket, whatever has happened to those around it.
func TestBatchRead(t *testing.T) {
	withBatch(t, func(t *testing.T, p *epoller, all []Op, own, clients []net.Conn) {
		const closedHere, silent, closedThere, wasReset, kinds = 0, 1, 2, 3, 7
		want := make([]string, len(all))
		for i := range all {
			all[i] = Op{Socket: all[i].Socket, Bytes: make([]byte, 16), Done: 1, Blocked: true}
			switch i % kinds {
			case closedHere:
				own[i].Close()
				continue
			case silent:
				continue
			case closedThere:
				clients[i].Close()
			case wasReset:
				reset(clients[i])
			default:
				want[i] = fmt.Sprint("client ", i)
				_, _ = io.WriteString(clients[i], want[i])
			}
			awaitEvent(t, &all[i])
		}
		p.Read(all)
		for i, r := range all {
			if got := string(r.Bytes[:r.Done]); got != want[i] || r.Blocked != (i%kinds == silent) {
				t.Errorf("socket %d: %q, blocked: %v", i, got, r.Blocked)
			}
		}
	})
}

// A write tells how much its socket has taken, and does not wait for a client that reads nothing.
func TestBatchWrite(t *testing.T) {
	withBatch(t, func(t *testing.T, p *epoller, all []Op, own, clients []net.Conn) {
		const closedHere, wasReset, slow = 1, 2, 3
		for i := range all {
			all[i].Bytes = fmt.Append(nil, "reply ", i)
		}
		own[closedHere].Close()
		reset(clients[wasReset])
		awaitEvent(t, &all[wasReset])
		all[slow].Bytes = bytes.Repeat([]byte("long "), 8<<20)
		p.Write(all)
		for i, w := range all {
			failed := i == closedHere || i == wasReset
			if w.Blocked || (w.Done == 0) != failed || (w.Done < len(w.Bytes)) != (failed || i == slow) {
				t.Fatalf("socket %d has taken %d of %d bytes, blocked: %v", i, w.Done, len(w.Bytes), w.Blocked)
			}
			got := make([]byte, w.Done)
			if _, err := io.ReadFull(clients[i], got); err != nil || !bytes.HasPrefix(w.Bytes, got) {
				t.Errorf("client %d got %.20q; %v", i, got, err)
			}
		}
		for !all[slow].Blocked {
			p.Write(all[slow : slow+batchMin])
			if all[slow].Done == 0 && !all[slow].Blocked {
				t.Fatal("a full socket looks closed")
			}
		}
	})
}
