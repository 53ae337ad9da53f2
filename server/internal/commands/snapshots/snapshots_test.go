package snapshots

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"

	"redoubt/internal/redis/saving"
)

type slowEngine struct {
	Engine
	done chan error
}

func (e slowEngine) Snapshot(context.Context) error { return <-e.done }

func TestOneSnapshotAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		done := make(chan error)
		f := &Family{
			Ctx:    t.Context(),
			Engine: slowEngine{done: done},
			Log:    zap.NewNop(),
		}
		for _, outcome := range []error{errors.New("the disk is full"), nil} {
			if !f.start(saving.BackgroundSave) {
				t.Fatal("no snapshot has started")
			}
			if f.start(saving.BackgroundSave) {
				t.Fatal("a second snapshot has started")
			}
			done <- outcome
			synctest.Wait()
		}
	})
}
