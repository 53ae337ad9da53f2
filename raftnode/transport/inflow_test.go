package transport

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// TestStreamLimitsSilenceNotDuration sends through a slow proxy, which then stops without closing its connections.
func TestStreamLimitsSilenceNotDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunk, chunks = 4 << 10, 100
		senderEnd, proxyIn := net.Pipe()
		proxyOut, receiverEnd := net.Pipe()
		go func() { _, _ = io.Copy(proxyIn, proxyOut) }()
		go func() {
			for range chunks {
				time.Sleep(time.Second)
				_, _ = io.CopyN(proxyOut, proxyIn, chunk)
			}
		}()
		sender := newStream(t.Context(), senderEnd)
		receiver := newStream(t.Context(), receiverEnd)
		var counters inflowCounters
		sender.heartbeats = true
		receiver.heartbeats = true
		receiver.watchInput(&counters)
		ended := make(chan error, 1)
		go func() { ended <- sender.awaitEnd() }()
		go func() { _ = sender.sendAll([][][]byte{{make([]byte, chunk*chunks-recordHeader)}}) }()
		time.AfterFunc(chunks/2*time.Second, func() {
			if counters.large.Load() == 0 {
				t.Error("the bytes of an incomplete frame are not counted")
			}
		})
		if _, err := receiver.read(recordMax); err != nil {
			t.Fatal(err)
		}

		stopped := time.Now()
		_, err := receiver.read(recordMax)
		for _, err := range []error{err, <-ended} {
			if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(stopped) > silenceMax+2*silenceTick {
				t.Errorf("after %v: %v", time.Since(stopped), err)
			}
		}
	})
}
