package main

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"redoubt/test/internal/delay"
)

// entryBytes is about the size of a log entry with one SET.
const entryBytes = 200

func (b *bench) floorSamples() int { return b.count(60, 20) }

// medianMicros returns the median time of a step.
func (b *bench) medianMicros(step func() error) (float64, error) {
	took := make([]float64, b.floorSamples())
	for i := range took {
		start := time.Now()
		if err := step(); err != nil {
			return 0, err
		}
		took[i] = float64(time.Since(start)) / float64(time.Microsecond)
	}
	return median(took), nil
}

// syncMicros measures a sync as the log does it: it overwrites zeroes that are durable, and syncs only data.
func (b *bench) syncMicros() (float64, error) {
	file, err := os.OpenFile(filepath.Join(b.dir, "floor.log"), os.O_CREATE|os.O_WRONLY|syscall.O_DSYNC, 0o644)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	if _, err := file.WriteAt(make([]byte, b.floorSamples()*entryBytes), 0); err != nil {
		return 0, err
	}
	entry := [entryBytes]byte{1}
	return b.medianMicros(func() error {
		_, err := file.Write(entry[:])
		return err
	})
}

// roundTripMicros measures an echo through a proxy like those between the nodes.
func (b *bench) roundTripMicros(oneWay time.Duration) (float64, error) {
	echo, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer echo.Close()
	go func() {
		if conn, err := echo.Accept(); err == nil {
			_, _ = io.Copy(conn, conn) // the client notices a failure
			_ = conn.Close()
		}
	}()
	proxy, err := delay.Proxy(echo.Addr().String(), 0, always(oneWay))
	if err != nil {
		return 0, err
	}
	defer proxy.Close()
	conn, err := net.Dial("tcp", proxy.Addr().String())
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	entry := make([]byte, entryBytes)
	return b.medianMicros(func() error {
		_, err1 := conn.Write(entry)
		_, err2 := io.ReadFull(conn, entry)
		return errors.Join(err1, err2)
	})
}

// oneWayFor returns the delay that gives a round trip, together with the time that the proxy and the sockets take.
func (b *bench) oneWayFor(roundTrip time.Duration) (time.Duration, error) {
	measured, err := b.roundTripMicros(roundTrip / 2)
	excess := time.Duration(measured)*time.Microsecond - roundTrip
	return max((roundTrip-excess)/2, roundTrip/4), err
}
