package execute

import (
	"bytes"
	"errors"
	"net"
	"slices"
	"testing"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/unit"
	"redoubt/internal/settings/dynamic"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/socket/connection"
)

// fakeStore executes requests with a function. It also is the node for access.Users.
type fakeStore struct {
	Store
	access.Engine
	do    func(req *fsm.Request) error
	users uint64 // their version
}

func (s *fakeStore) Do(req *fsm.Request) error { return s.do(req) }
func (s *fakeStore) Users() *fsm.Users         { return fsm.NewUsers(s.users) }

func newClient(t *testing.T) (*Standalone, *fakeStore) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	store := &fakeStore{}
	users := access.New(access.Config{
		Table:   table,
		Changed: func(_, _ *acl.Users, _ uint64) {},
		Logger:  zap.NewNop(),
	}, store)
	c := NewStandalone(&Config{
		Settings: dynamic.NewValues(),
		Engine:   NewEngine(store),
		Table:    table,
		Users:    users,
		Budget:   connection.NewBudget(connection.BudgetConfig{Size: 64 << 20}),
	}, &net.TCPAddr{})
	c.Who.BeDefault(users.Current())
	_, release := c.OpenAccount(nil)
	t.Cleanup(release)
	return c, store
}

func split(line string) [][]byte { return bytes.Fields([]byte(line)) }

func TestRequestIsSignedAgainAfterAChangeOfUsers(t *testing.T) {
	c, store := newClient(t)
	store.users = 7
	var signatures []uint64
	store.do = func(req *fsm.Request) error {
		signatures = append(signatures, req.Users)
		if len(signatures) == 1 {
			return nodeinfo.ErrUsersChanged
		}
		return nil
	}
	err := c.DoFor(split("GET k"), &fsm.Request{})
	if err != nil || !slices.Equal(signatures, []uint64{0, 7}) {
		t.Errorf("signatures %v, error %v", signatures, err)
	}
}

func TestRequestsThatAreNotRepeated(t *testing.T) {
	denied := errors.New("denied")
	for failure, want := range map[error]error{
		nodeinfo.ErrUncertain:    nodeinfo.ErrUncertain,
		nodeinfo.ErrNoLeader:     nodeinfo.ErrNoLeader,
		nodeinfo.ErrUsersChanged: denied,
	} {
		c, store := newClient(t)
		attempts := 0
		store.do = func(*fsm.Request) error {
			attempts++
			return failure
		}
		err := c.Do(&fsm.Request{}, func() error { return denied })
		if attempts != 1 || !errors.Is(err, want) {
			t.Errorf("after %v: %d attempts, error %v", failure, attempts, err)
		}
	}
}

func TestCallsOfBackendsAreCharged(t *testing.T) {
	const size = 1 << 20
	c, store := newClient(t)
	budget := c.Config.Budget
	store.do = func(req *fsm.Request) error {
		if budget.Taken(connection.Copies) < size {
			t.Error("the write is not charged")
		}
		if req.Room == nil || !req.Room(0, size) || budget.Taken(connection.Replies) < size {
			t.Error("the reply is not charged")
		}
		req.Replies = []resp.Reply{resp.OK}
		return nil
	}
	replies := c.DoAll([]fsm.Call{{Args: append(split("SET k"), make([]byte, size))}}, false)
	if copies := budget.Taken(connection.Copies); replies[0].IsError() || copies != 0 {
		t.Errorf("reply %q; %d bytes remain charged", replies[0].Text, copies)
	}
}

func TestRefusalAbortsTransactionsOfBackends(t *testing.T) {
	c, store := newClient(t)
	store.do = func(*fsm.Request) error { return nodeinfo.Refusal{Reply: fsm.ErrMoving} }
	calls := []fsm.Call{{Args: split("INCR a")}, {Args: split("INCR b")}}
	calls[1].Unit = unit.Begins
	replies := c.DoAll(calls, false)
	if single := replies[0]; single.Text != fsm.ErrMoving.Text || single.ForExec {
		t.Errorf("the single call got %+v", single)
	}
	if exec := replies[1]; exec.Text != resp.ExecAborted(fsm.ErrMoving).Text || !exec.ForExec {
		t.Errorf("the transaction got %+v", exec)
	}
}

// The users change after every call. Each call is still executed, and only once.
func TestCallsOfBackendsOutlastChangesOfUsers(t *testing.T) {
	c, store := newClient(t)
	executed := ""
	store.do = func(req *fsm.Request) error {
		executed += string(req.Calls[0].Args[1])
		req.Replies = append(req.Replies, resp.NewInt(int64(len(executed))))
		for range req.Calls[1:] {
			req.Outdated = true
			req.Unexecuted++
			req.Replies = append(req.Replies, nodeinfo.ErrorReply(nodeinfo.ErrUsersChanged))
		}
		return nil
	}
	replies := c.DoAll([]fsm.Call{{Args: split("INCR a")}, {Args: split("INCR b")}, {Args: split("INCR c")}}, false)
	if executed != "abc" || len(replies) != 3 || replies[2].Int != 3 {
		t.Errorf("executed %q, replies %v", executed, replies)
	}
}
