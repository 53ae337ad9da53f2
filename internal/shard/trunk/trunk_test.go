package trunk

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pipe is one end of a Conn without a buffer.
type pipe struct {
	ctx     context.Context
	cancel  context.CancelFunc
	in, out chan []byte
	sent    atomic.Int64
	silent  atomic.Bool
}

func (p *pipe) Send(body ...[]byte) error {
	time.Sleep(time.Millisecond)
	if p.silent.Load() {
		return nil
	}
	p.sent.Add(1)
	select {
	case p.out <- slices.Concat(body...):
		return nil
	case <-p.ctx.Done():
		return net.ErrClosed
	}
}

func (p *pipe) Receive() ([]byte, error) {
	select {
	case record := <-p.in:
		return record, nil
	case <-time.After(5 * pingInterval):
		return nil, os.ErrDeadlineExceeded
	case <-p.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (p *pipe) Close() { p.cancel() }

// withEcho runs a test with a trunk whose other end echoes each stream, or refuses it with its description.
func withEcho(t *testing.T, test func(t *testing.T, trunk *Trunk, near *pipe)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		near := &pipe{ctx: ctx, cancel: cancel, in: make(chan []byte), out: make(chan []byte)}
		go Serve(ctx, &pipe{ctx: ctx, cancel: cancel, in: near.out, out: near.in}, func(about []byte, s *Stream) error {
			if len(about) > 0 {
				return errors.New(string(about))
			}
			go func() {
				defer s.Close()
				_, _ = io.Copy(s, s)
			}()
			return nil
		})
		test(t, Start(ctx, near), near)
		cancel()
		time.Sleep(time.Second)
	})
}

func open(t *testing.T, trunk *Trunk) *Stream {
	t.Helper()
	s, err := trunk.Open(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func checkEcho(t *testing.T, s *Stream, size int) {
	want := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(s.id)}).Read(want)
	go func() {
		_, _ = s.Write(want)
		_ = s.CloseWrite()
	}()
	if got, err := io.ReadAll(s); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes for %d: %v", len(got), size, err)
	}
}

func TestSlowReaderDelaysNoOtherStream(t *testing.T) {
	withEcho(t, func(t *testing.T, trunk *Trunk, _ *pipe) {
		slow := open(t, trunk)
		_ = slow.SetWriteDeadline(time.Now().Add(time.Minute))
		if n, err := slow.Write(make([]byte, 10*window)); n > 3*window || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%d bytes were written without a reader: %v", n, err)
		}
		var all sync.WaitGroup
		for _, size := range []int{0, 1, window - 1, window, window + 1, 10 * window} {
			s := open(t, trunk)
			all.Go(func() { checkEcho(t, s, size) })
		}
		all.Wait()
	})
}

func TestStreamsShareRecords(t *testing.T) {
	withEcho(t, func(t *testing.T, trunk *Trunk, near *pipe) {
		streams := make([]*Stream, 100)
		for i := range streams {
			streams[i] = open(t, trunk)
		}
		before := near.sent.Load()
		var answered sync.WaitGroup
		for _, s := range streams {
			answered.Add(1)
			s.Notify(answered.Done)
			s.TryWrite([]byte("call"))
		}
		answered.Wait()
		if records := near.sent.Load() - before; records > 3 {
			t.Errorf("%d records for %d calls", records, len(streams))
		}
	})
}

func TestRefusal(t *testing.T) {
	withEcho(t, func(t *testing.T, trunk *Trunk, _ *pipe) {
		if _, err := trunk.Open(t.Context(), []byte("full")); err == nil || err.Error() != "full" {
			t.Errorf("the refusal is %v", err)
		}
		checkEcho(t, open(t, trunk), 1)
	})
}

func TestLossKeepsWhatHasArrived(t *testing.T) {
	for name, lose := range map[string]func(*pipe){
		"closed":    (*pipe).Close,
		"silent":    func(p *pipe) { p.silent.Store(true) },
		"truncated": func(p *pipe) { p.in <- []byte{byte(frameData)} },
		"overlong":  func(p *pipe) { p.in <- bytes.Repeat([]byte{255}, headBytes) },
	} {
		withEcho(t, func(t *testing.T, trunk *Trunk, near *pipe) {
			s := open(t, trunk)
			s.TryWrite([]byte("reply"))
			time.Sleep(time.Minute)
			if trunk.Closed() {
				t.Error("an idle trunk was closed")
			}
			lose(near)
			<-s.HungUp()
			if got, _ := io.ReadAll(s); string(got) != "reply" {
				t.Errorf("%s: read %q", name, got)
			}
			if _, err := trunk.Open(t.Context(), nil); err == nil {
				t.Errorf("%s: a lost trunk has opened a stream", name)
			}
		})
	}
}
