// Package saving decides when a node that runs as redis-server writes Redis's files: on request, by the save rules,
// and at shutdown.
package saving

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/system/await"
)

const (
	// checkInterval is how often the rules are checked.
	checkInterval = time.Second
	// restFactor limits automatic saves to a tenth of the time, since the data may be far larger than memory.
	restFactor = 9
	// retryDelay is the shortest pause after a failed save, as in Redis.
	retryDelay = 5 * time.Second
	// holdMax ends a Hold that nobody releases.
	holdMax = time.Hour
)

// Config is Redis's persistence configuration.
type Config struct {
	Dir        string // absolute
	DumpName   string // dbfilename; may be empty
	AppendDir  string // appenddirname
	AppendName string // appendfilename
	AppendOnly bool
	Rules      Rules
}

// Store writes the files.
type Store interface {
	// Save writes all acknowledged writes. Calls do not overlap.
	Save(ctx context.Context, o Options) error
	// Changes estimates how many changes the files lack.
	Changes() int64
}

// Options describe one save.
type Options struct {
	Dump       bool
	AppendOnly bool
	Urgent     bool // do not yield disk bandwidth to clients
	IfChanged  bool // do nothing if the files are current
}

// Reason is a set of reasons for a save.
type Reason uint8

// The reasons for a save.
const (
	Save Reason = 1 << iota
	BackgroundSave
	Rewrite // BGREWRITEAOF
	automatic
	stopping
)

// job is a save that runs or waits for its turn.
type job struct {
	reasons Reason
	options Options
	begun   time.Time
	cancel  context.CancelFunc // nil until it runs
	done    chan struct{}
	err     error // set before done is closed
}

func (j *job) has(r Reason) bool { return j != nil && j.reasons&r != 0 }

// Progress describes the saves of one kind, for INFO.
type Progress struct {
	Busy     bool
	Running  time.Duration // -1 s if none runs
	Took     time.Duration // of the last one; -1 s if there was none
	Count    int64
	Failures int64 // consecutive
}

// NoProgress is the Progress before the first save.
var NoProgress = Progress{Running: -time.Second, Took: -time.Second}

// Status describes a Saver.
type Status struct {
	Config
	LastSave      time.Time // initially, the start of the process
	Dump, Rewrite Progress
}

// A Saver runs one save at a time. All requests that arrive meanwhile share the next save, so each gets a file with
// the writes that preceded it. It is safe for concurrent use.
type Saver struct {
	log        *zap.Logger
	configured Config
	wake       chan struct{}
	store      Store  // set by Start
	stop       func() // likewise

	mu              sync.Mutex
	status          Status
	running, queued *job
	restUntil       time.Time
	heldUntil       time.Time
	atShutdown      Choice
}

// New returns a Saver that must be started before it is used by clients.
func New(cfg Config, log *zap.Logger) *Saver {
	return &Saver{
		log:        log,
		configured: cfg,
		wake:       make(chan struct{}, 1),
		status:     Status{Config: cfg, LastSave: time.Now(), Dump: NoProgress, Rewrite: NoProgress},
	}
}

// Start begins to save in the background.
func (s *Saver) Start(store Store) {
	ctx, cancel := context.WithCancel(context.Background())
	var worker sync.WaitGroup
	s.store = store
	s.stop = func() {
		cancel()
		worker.Wait()
	}
	worker.Go(func() { s.run(ctx) })
}

// Close abandons any save, and waits for it to end.
func (s *Saver) Close() { s.stop() }

func (s *Saver) run(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			s.runQueued(ctx)
		case <-ticker.C:
			if s.isDue() {
				s.submit(automatic)
			}
		}
	}
}

// rules returns the rules in force. No command is appended to the append-only file, so it needs rules too.
func (s *Saver) rules() Rules {
	switch {
	case s.status.AppendOnly && len(s.status.Rules) == 0:
		return DefaultRules
	case !s.status.AppendOnly && s.status.DumpName == "":
		return nil
	}
	return s.status.Rules
}

func (s *Saver) isDue() bool {
	s.mu.Lock()
	needed, possible := s.rules().changesNeeded(time.Since(s.status.LastSave))
	now := time.Now()
	waits := s.queued != nil || s.atShutdown == NoSave || now.Before(s.restUntil) || now.Before(s.heldUntil)
	s.mu.Unlock()
	return possible && !waits && s.store.Changes() >= needed
}

// submit queues a save. An automatic save gives way to any other, and every save gives way to a shutdown.
func (s *Saver) submit(r Reason) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.running; j != nil && (j.reasons == automatic || r&stopping != 0 && !j.has(stopping)) {
		j.cancel()
	}
	if s.queued == nil {
		s.queued = &job{done: make(chan struct{})}
	}
	s.queued.reasons |= r
	await.Notify(s.wake)
	return s.queued
}

func (s *Saver) runQueued(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	j := s.begin(cancel)
	if j == nil {
		return
	}
	j.err = s.store.Save(ctx, j.options)
	abandoned := j.err != nil && ctx.Err() != nil
	if j.err != nil && !abandoned {
		s.log.Error("Redis's files were not saved; the node still has all data", zap.Error(j.err))
	}
	s.end(j, abandoned)
	close(j.done)
}

func (s *Saver) begin(cancel context.CancelFunc) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.queued
	if j == nil {
		return nil
	}
	s.running = j
	s.queued = nil
	j.begun = time.Now()
	j.cancel = cancel
	j.options = Options{
		// A cache would revive a dump that nobody has asked for.
		Dump: s.status.DumpName != "" && (j.reasons != Rewrite || len(s.rules()) > 0),
		// Redis restarts with the configured value, whatever CONFIG SET has said.
		AppendOnly: s.configured.AppendOnly || s.status.AppendOnly || j.has(Rewrite),
		Urgent:     j.has(stopping),
		IfChanged:  j.reasons == stopping,
	}
	return j
}

func (s *Saver) end(j *job, abandoned bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running = nil
	if abandoned {
		return
	}
	took := time.Since(j.begun)
	s.restUntil = time.Now().Add(restFactor * took)
	if j.err != nil {
		s.restUntil = s.restUntil.Add(retryDelay)
	}
	if j.reasons != Rewrite || j.options.Dump {
		s.status.Dump.record(took, j.err)
		// The caller of a queued BGSAVE takes a new LASTSAVE to mean that its own save has ended.
		if j.err == nil && !s.queued.has(BackgroundSave) {
			s.status.LastSave = time.Now()
		}
	}
	if j.options.AppendOnly {
		s.status.Rewrite.record(took, j.err)
	}
}

func (p *Progress) record(took time.Duration, err error) {
	p.Took = took
	p.Count++
	p.Failures++
	if err == nil {
		p.Failures = 0
	}
}

// Status returns the current configuration and the state of the saves.
func (s *Saver) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.status
	s.describe(&status.Dump, ^Rewrite)
	s.describe(&status.Rewrite, Rewrite)
	return status
}

func (s *Saver) describe(p *Progress, r Reason) {
	p.Busy = s.running.has(r) || s.queued.has(r)
	if s.running.has(r) {
		p.Running = time.Since(s.running.begun)
	}
}

// Changes estimates how many changes the files lack.
func (s *Saver) Changes() int64 { return s.store.Changes() }

// SetRules implements CONFIG SET save.
func (s *Saver) SetRules(rules Rules) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status.Rules = rules
}

// SetAppendOnly implements CONFIG SET appendonly. As in Redis, turning it on begins a rewrite.
func (s *Saver) SetAppendOnly(on bool) {
	s.mu.Lock()
	was := s.status.AppendOnly
	s.status.AppendOnly = on
	s.mu.Unlock()
	if on && !was {
		s.submit(Rewrite)
	}
}

// Hold serves Redis's documented backup of append-only files, which turns automatic rewrites off, waits for any rewrite
// to end, and copies the files. They must be current by then, and stay in place until the hold is released.
func (s *Saver) Hold(on bool) {
	s.mu.Lock()
	on = on && s.status.AppendOnly
	s.heldUntil = time.Time{}
	if on {
		s.heldUntil = time.Now().Add(holdMax)
	}
	s.mu.Unlock()
	if on {
		s.submit(Rewrite)
	}
}

// Begin asks for a save in the background. It returns false if there is one for the same reason already.
func (s *Saver) Begin(r Reason) bool {
	s.mu.Lock()
	busy := s.running.has(r) || s.queued.has(r)
	s.mu.Unlock()
	if !busy {
		s.submit(r)
	}
	return !busy
}

// Save saves, and waits for the result. The save continues if ctx ends.
func (s *Saver) Save(ctx context.Context) error { return s.submit(Save).wait(ctx) }

var errAbandoned = errors.New("the node is shutting down")

func (j *job) wait(ctx context.Context) error {
	if !await.Receive(ctx, j.done) || errors.Is(j.err, context.Canceled) {
		return errAbandoned
	}
	return j.err
}

// Choice is what SHUTDOWN says about saving.
type Choice uint8

// The choices.
const (
	AsConfigured Choice = iota
	MustSave
	NoSave
)

// Shutdown does the save of the command SHUTDOWN. The choice also applies to SaveAtShutdown, which covers any writes
// since.
func (s *Saver) Shutdown(c Choice) error {
	s.Choose(c)
	if c == MustSave {
		return s.submit(stopping | Save).wait(context.Background())
	}
	return s.SaveAtShutdown()
}

// Choose determines whether the node saves when it stops.
func (s *Saver) Choose(c Choice) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.atShutdown = c
}

// SavesAtShutdown reports whether SaveAtShutdown will do anything. Without rules it must not, or Redis would revive
// that dump at every restart.
func (s *Saver) SavesAtShutdown() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.atShutdown == MustSave || s.atShutdown == AsConfigured && len(s.rules()) > 0
}

// SaveAtShutdown saves as fast as possible, unless the files are current.
func (s *Saver) SaveAtShutdown() error {
	if !s.SavesAtShutdown() {
		return nil
	}
	return s.submit(stopping).wait(context.Background())
}
