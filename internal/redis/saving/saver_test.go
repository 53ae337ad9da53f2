package saving

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

// slowStore always has changes. It records the saves that were not abandoned.
type slowStore struct {
	takes   time.Duration
	changes int64
	err     error

	mu    sync.Mutex
	saves []Options
}

func (s *slowStore) Changes() int64 { return s.changes }

func (s *slowStore) Save(ctx context.Context, o Options) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(s.takes):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.saves = append(s.saves, o)
	return s.err
}

func (s *slowStore) done() []Options {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.saves)
}

func start(t *testing.T, cfg Config, store *slowStore) *Saver {
	cfg.DumpName = "dump.rdb"
	s := New(cfg, zap.NewNop())
	s.Start(store)
	t.Cleanup(s.Close)
	return s
}

func TestAutomaticSaves(t *testing.T) {
	for name, c := range map[string]struct {
		cfg         Config
		store       *slowStore
		least, most int // saves in 1,000 s
	}{
		"no rules":          {Config{}, &slowStore{changes: 1e6}, 0, 0},
		"too few changes":   {Config{Rules: Rules{{1, 10}}}, &slowStore{changes: 9}, 0, 0},
		"the earliest rule": {Config{Rules: Rules{{1, 11}, {90, 10}, {500, 1}}}, &slowStore{changes: 10}, 11, 11},
		"appendonly":        {Config{AppendOnly: true}, &slowStore{changes: 100}, 3, 3},
		"a tenth of the time": {
			Config{Rules: Rules{{1, 1}}}, &slowStore{changes: 1, takes: 10 * time.Second}, 10, 10,
		},
		"failures": {Config{Rules: Rules{{1, 1}}}, &slowStore{changes: 1, err: errors.New("full")}, 160, 200},
	} {
		synctest.Test(t, func(t *testing.T) {
			start(t, c.cfg, c.store)
			time.Sleep(1000 * time.Second)
			if n := len(c.store.done()); n < c.least || n > c.most {
				t.Errorf("%s: %d saves", name, n)
			}
		})
	}
}

func TestRequestsShareNextSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowStore{takes: time.Minute, changes: 1}
		s := start(t, Config{Rules: Rules{{1, 1}}}, store)
		time.Sleep(10 * time.Second)
		if !s.Begin(BackgroundSave) {
			t.Fatal("an automatic save has not given way")
		}
		synctest.Wait()
		if s.Begin(BackgroundSave) || !s.Begin(Rewrite) || !s.Status().Rewrite.Busy {
			t.Fatal("only a second save for the same reason must be refused")
		}
		if err := s.Save(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := store.done(); !slices.Equal(got, []Options{{Dump: true}, {Dump: true, AppendOnly: true}}) {
			t.Errorf("the saves were %+v", got)
		}
	})
}

func TestLastSaveAwaitsRequestedSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowStore{takes: time.Minute}
		s := start(t, Config{Rules: DefaultRules}, store)
		before := s.Status().LastSave
		s.Begin(Rewrite)
		synctest.Wait()
		s.Begin(BackgroundSave)
		for s.Status().LastSave.Equal(before) {
			time.Sleep(time.Second)
		}
		if got := store.done(); !slices.Equal(got, []Options{{Dump: true, AppendOnly: true}, {Dump: true}}) {
			t.Errorf("the saves were %+v", got)
		}
	})
}

func TestHoldSuspendsRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowStore{changes: 1}
		start(t, Config{AppendOnly: true, Rules: Rules{{1, 1}}}, store).Hold(true)
		time.Sleep(holdMax - time.Second)
		during := len(store.done())
		time.Sleep(time.Minute)
		if after := len(store.done()); during != 1 || after == 1 {
			t.Errorf("%d saves during the hold, and %d after it", during, after)
		}
	})
}

func TestShutdownPreemptsSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowStore{takes: time.Minute}
		s := start(t, Config{Rules: DefaultRules}, store)
		s.Begin(BackgroundSave)
		synctest.Wait()
		if err := s.SaveAtShutdown(); err != nil {
			t.Fatal(err)
		}
		if got := store.done(); !slices.Equal(got, []Options{{Dump: true, Urgent: true, IfChanged: true}}) {
			t.Errorf("the saves were %+v", got)
		}
	})
}
