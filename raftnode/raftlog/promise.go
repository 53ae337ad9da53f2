package raftlog

import (
	"encoding/binary"
	"fmt"
	"time"
)

// Promise returns what SetPromise has recorded, or 0.
func (l *Log) Promise() (time.Duration, error) {
	var length uint64
	err := l.store.getNumbers(keyPromise, "length of the promise", &length)
	return time.Duration(length), err
}

// SetPromise durably records for how long the node withholds its vote after it has answered a leader. It may run
// concurrently with all methods of the Log but Close.
func (l *Log) SetPromise(length time.Duration) error {
	if err := l.store.set(logKey(keyPromise), binary.BigEndian.AppendUint64(nil, uint64(length))); err != nil {
		return fmt.Errorf("record for how long this node withholds its vote: %w", err)
	}
	return nil
}
