package raftlog_test

import (
	"errors"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/raftlog"
)

// timeout is for conditions that should be met much sooner.
const timeout = 20 * time.Second

// faultyLogger ends the goroutine in Fatalf, where a real process would exit.
type faultyLogger struct {
	once  sync.Once
	fatal chan struct{}
}

func (*faultyLogger) Infof(string, ...any)  {}
func (*faultyLogger) Errorf(string, ...any) {}
func (l *faultyLogger) Fatalf(string, ...any) {
	l.once.Do(func() { close(l.fatal) })
	runtime.Goexit()
}

// TestLogFaults makes one file operation fail once. Afterwards the log must not acknowledge anything, even
// though the disk works again: after a failed fsync the content of the disk is unknown.
func TestLogFaults(t *testing.T) {
	for name, op := range map[string]errorfs.Op{
		"log write":   {Path: ".log", Kind: errorfs.OpFileWrite},
		"log fill":    {Path: ".log", Kind: errorfs.OpFileWriteAt},
		"log sync":    {Path: ".log", Kind: errorfs.OpFileSyncData},
		"ACKED write": {Path: "ACKED", Kind: errorfs.OpFileWriteAt},
		"ACKED sync":  {Path: "ACKED", Kind: errorfs.OpFileSyncData},
	} {
		t.Run(name, func(t *testing.T) { logFault(t, op.Path, op.Kind) })
	}
}

func logFault(t *testing.T, suffix string, kind errorfs.OpKind) {
	mem := vfs.NewCrashableMem()
	var armed, fired errorfs.Toggle
	inject := errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != kind || !strings.HasSuffix(op.Path, suffix) || armed.MaybeError(op) == nil {
			return nil
		}
		armed.Off()
		fired.On()
		return errors.New("injected")
	})
	armed.Injector, fired.Injector = always, always
	logger := &faultyLogger{fatal: make(chan struct{})}
	log, err := raftlog.Open(raftlog.Options{FS: errorfs.Wrap(mem, inject), Dir: "log", TailBytes: 1 << 20,
		MemTableBytes: 8 << 20, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	if err := log.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	index := raftlog.InitialPosition.Index
	appendOne := func() (acknowledged bool) {
		e := &pb.Entry{
			Index: new(index + 1),
			Term:  new(uint64(1)),
			Type:  pb.EntryNormal.Enum(),
			Data:  make([]byte, 10000),
		}
		done := make(chan error, 1)
		go func() {
			defer close(done)
			done <- log.Append(&pb.HardState{Term: new(uint64(1)), Vote: new(uint64(1)), Commit: new(index)},
				[]*pb.Entry{e}, true)
		}()
		select {
		case err, returned := <-done:
			acknowledged = returned && err == nil
		case <-logger.fatal:
		}
		if acknowledged {
			index++
		}
		return acknowledged
	}
	for range 3 {
		if !appendOne() {
			t.Fatal("not acknowledged without a fault")
		}
	}
	armed.On()
	for deadline := time.Now().Add(timeout); fired.MaybeError(errorfs.Op{}) == nil; appendOne() {
		if time.Now().After(deadline) {
			t.Fatal("the log never performs this operation")
		}
		time.Sleep(time.Millisecond) // ACKED is synced by a timer, and the log would grow at full speed until then
	}
	background := suffix == "ACKED" && kind == errorfs.OpFileSyncData // the next acknowledgement returns the error
	for deadline := time.Now().Add(timeout); appendOne(); {
		if !background || time.Now().After(deadline) {
			t.Fatal("acknowledged after a fault")
		}
	}
	reopened, err := openLog(mem.CrashClone(vfs.CrashCloneCfg{
		UnsyncedDataPercent: 50,
		RNG:                 rand.New(rand.NewPCG(1, 2)),
	}))
	if err != nil {
		t.Fatal(err)
	}
	defer reopened.Close()
	if last, _ := reopened.LastIndex(); last < index {
		t.Errorf("the log ends at index %d, acknowledged was %d", last, index)
	}
}

var always = errorfs.InjectorFunc(func(errorfs.Op) error { return errors.New("on") })

// TestTruncationLetsReadersPass truncates while Pebble syncs a batch that is too large for the memtable.
func TestTruncationLetsReadersPass(t *testing.T) {
	var hangs atomic.Bool
	hanging, repaired := make(chan struct{}), make(chan struct{})
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && strings.HasSuffix(op.Path, ".log") && hangs.Swap(false) {
			close(hanging)
			<-repaired
		}
		return nil
	}))
	log, err := raftlog.Open(raftlog.Options{FS: fs, Dir: "log", MemTableBytes: 64 << 10, Logger: silent{}})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := errors.Join(log.Bootstrap(), log.Append(nil, []*pb.Entry{entryAt(2, 1)}, true)); err != nil {
		t.Fatal(err)
	}
	large := entryAt(3, 1)
	large.Data = make([]byte, 1<<20)
	hangs.Store(true)
	done := make(chan error, 3)
	go func() { done <- log.Append(nil, []*pb.Entry{large}, true) }()
	<-hanging
	go func() { done <- log.Truncate(2) }()
	time.Sleep(10 * time.Millisecond) // lets the truncation begin; a correct one passes at any speed
	go func() {
		_, err := log.FirstIndex()
		done <- err
	}()
	repair := time.AfterFunc(timeout, func() { close(repaired) })
	err = <-done
	if !repair.Stop() {
		t.Fatal("a reader has waited for the disk")
	}
	close(repaired)
	if err := errors.Join(err, <-done, <-done); err != nil {
		t.Error(err)
	}
}
