package connection

import (
	"net"
	"testing"

	"redoubt/internal/cluster/metric"
)

// closingConn has input for a client whose connection is closed at the moment when that is read.
type closingConn struct {
	net.Conn
	input  string
	onRead func()
	closed bool
}

func (c *closingConn) Read(p []byte) (int, error) {
	n := copy(p, c.input)
	c.onRead()
	return n, nil
}

func (c *closingConn) Close() error {
	c.closed = true
	return nil
}

// TestCloseAsRequestArrives: a request that is executed gets a reply. If the connection was closed before that, the
// request must not be delivered.
func TestCloseAsRequestArrives(t *testing.T) {
	socket := &closingConn{input: request("LPOP", "jobs")}
	c := New(socket, &Limits{Budget: NewBudget(BudgetConfig{Size: 1 << 30})}, &metric.Values{})
	socket.onRead = func() { _ = c.Close() }
	n, err := c.Read(make([]byte, 4096))
	if socket.closed && err == nil {
		t.Errorf("%d bytes are handed on from a closed connection", n)
	}
	if !c.Ended() {
		t.Error("the connection goes on")
	}
}
