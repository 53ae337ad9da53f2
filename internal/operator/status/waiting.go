package status

import (
	"errors"
	"fmt"
	"io"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/command"
)

// decodeWaiting returns what a node waits for if err is the reply of a waiting node, and otherwise "".
func decodeWaiting(err error) string {
	var reply redis.Error
	if !errors.As(err, &reply) {
		return ""
	}
	reason, waits := command.DecodeNotStarted(string(reply))
	if !waits {
		return ""
	}
	return reason
}

func waitingError(addr, reason string) error {
	return fmt.Errorf("%s waits to start: %s", addr, reason)
}

// showWaiting is Show for a node that waits.
func showWaiting(w io.Writer, addr, reason string, asJSON bool) error {
	if asJSON {
		c := clusterStatus{Waiting: reason, Nodes: []nodeStatus{}, Alarms: alarm.List{alarm.OfWaiting(reason)}}
		if err := c.printJSON(w); err != nil {
			return err
		}
	}
	return waitingError(addr, reason)
}
