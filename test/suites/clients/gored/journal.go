package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

// outcome is the result of a write as its client knows it.
type outcome string

const (
	done    outcome = "done"    // acknowledged: the value must exist
	refused outcome = "refused" // not executed: the value must not exist
	unknown outcome = "unknown" // the value may exist
)

// outcomeOf returns the outcome of a write that returned err.
func outcomeOf(err error) outcome {
	if err == nil {
		return done
	}
	var dial *net.OpError
	if errors.As(err, &dial) && dial.Op == "dial" {
		return refused
	}
	var reply redis.Error
	if errors.As(err, &reply) && strings.HasPrefix(reply.Error(), "CLUSTERDOWN") {
		return refused
	}
	return unknown
}

// record is one line of the journal. It describes the only SET of a key or, if value is empty, an INCR of a counter.
type record struct {
	key, value string
	outcome    outcome
}

// journal appends records to a file.
type journal struct {
	mu   sync.Mutex
	file *os.File
}

func (j *journal) add(r record) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	_, err := fmt.Fprintf(j.file, "%s\t%s\t%s\n", r.key, r.value, r.outcome)
	return err
}

func readJournal(path string) ([]record, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	var records []record
	lines := bufio.NewScanner(file)
	for lines.Scan() {
		fields := strings.Split(lines.Text(), "\t")
		if len(fields) != 3 {
			return nil, fmt.Errorf("journal line %q", lines.Text())
		}
		records = append(records, record{fields[0], fields[1], outcome(fields[2])})
	}
	return records, lines.Err()
}
