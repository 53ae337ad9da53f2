package main

import (
	"errors"
	"fmt"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/command"
)

// waitReason returns what a node waits for if err is the reply of a waiting node, and otherwise "".
func waitReason(err error) string {
	var reply redis.Error
	if !errors.As(err, &reply) {
		return ""
	}
	reason, waits := command.ParseNotStarted(string(reply))
	if !waits {
		return ""
	}
	return reason
}

func waitingError(addr, reason string) error {
	return fmt.Errorf("%s waits to start: %s", addr, reason)
}

// showWaiting is Run for a node that waits.
func (s *statusCmd) showWaiting(reason string) error {
	if s.JSON {
		if err := (&clusterStatus{Waiting: reason, Nodes: []nodeStatus{}}).printJSON(); err != nil {
			return err
		}
	}
	return waitingError(s.Addr, reason)
}
