package quota

import (
	"testing"

	"redoubt/fsm"
	"redoubt/server/internal/connection"
)

type engineFunc func(req *fsm.Request) error

func (f engineFunc) Do(req *fsm.Request) error { return f(req) }

func newAccount() (*Account, *connection.Budget) {
	budget, account := connection.NewBudget(connection.BudgetConfig{Size: 64 << 20}), &Account{}
	account.Init(budget.NewShare(nil))
	return account, budget
}

func TestWritesAreChargedWhileTheEngineHasThem(t *testing.T) {
	account, budget := newAccount()
	for size, want := range map[int]int64{freeWriteBytes: 0, 1 << 20: logCopies << 20} {
		during := int64(-1)
		err := account.Do(engineFunc(func(*fsm.Request) error {
			during = budget.Taken(connection.Copies)
			return nil
		}), &fsm.Request{Calls: []fsm.Call{{Args: [][]byte{make([]byte, size)}}}}, false)
		if after := budget.Taken(connection.Copies); err != nil || during != want || after != 0 {
			t.Errorf("a write of %d bytes is charged %d, and %d afterwards: %v", size, during, after, err)
		}
	}
}

func TestPipelinesPauseAndTransactionsDoNot(t *testing.T) {
	account, budget := newAccount()
	for _, whole := range []bool{false, true} {
		var req fsm.Request
		account.Offer(&req, false, whole)
		if !req.Room(0, 2*pipelineReplyBytes) || budget.Taken(connection.Replies) < 2*pipelineReplyBytes {
			t.Error("the first reply is not charged")
		}
		if got := req.Room(2*pipelineReplyBytes, 3*pipelineReplyBytes); got != whole {
			t.Errorf("whole %v: the second reply gets memory: %v", whole, got)
		}
		if account.Release(); budget.Taken(connection.Replies) != 0 {
			t.Error("memory remains charged")
		}
	}
}
