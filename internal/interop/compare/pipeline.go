package compare

import (
	"errors"
	"fmt"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/redis/redisreply"
)

// call is a command on a key, together with its reply handler.
type call struct {
	key   string
	args  []any
	bytes int                   // estimated reply size, if large
	then  func(reply any) error // may add more calls
	torn  func()                // called instead if the key was deleted, changed type or moved to another node
}

// pipeline sends calls in rounds until none is left.
type pipeline struct {
	*side
	waiting []call
}

// roundBytes bounds the replies that a server has to hold for a round.
const roundBytes = 8 << 20

func (p *pipeline) add(c call) { p.waiting = append(p.waiting, c) }

func (p *pipeline) run() error {
	if p.moved {
		if err := p.findMasters(); err != nil {
			return err
		}
	}
	for len(p.waiting) > 0 {
		round := make(map[string][]call)
		for bytes := 0; len(p.waiting) > 0 && bytes < roundBytes; {
			// Take the newest calls first, so that few values are in progress at once.
			last := len(p.waiting) - 1
			c := p.waiting[last]
			p.waiting[last], p.waiting = call{}, p.waiting[:last]
			addr := p.masterOf(c.key)
			round[addr] = append(round[addr], c)
			bytes += c.bytes
		}
		for addr, calls := range round {
			if err := p.exchange(addr, calls); err != nil {
				return err
			}
		}
	}
	return nil
}

// exchange sends calls to a master and reads the replies concurrently, because a server may stop reading until its
// replies are consumed.
func (p *pipeline) exchange(addr string, calls []call) error {
	conn, err := p.conn(addr)
	if err != nil {
		return err
	}
	sent := make(chan struct{})
	go func() { // an error ends the connection, so Receive returns it, too
		defer close(sent)
		for i := range calls {
			_ = conn.Send(calls[i].args[0].(string), calls[i].args[1:]...)
		}
		_ = conn.Flush()
	}()
	defer func() { <-sent }()
	for i := range calls {
		if err := p.receive(conn, &calls[i]); err != nil {
			_ = conn.Close()
			return fmt.Errorf("%s %.100q: %w", calls[i].args[0], calls[i].key, err)
		}
	}
	return nil
}

func (p *pipeline) receive(conn redis.Conn, c *call) error {
	reply, err := conn.Receive()
	switch {
	case err == nil:
		return c.then(reply)
	case redisreply.Is(err, redisreply.Moved, redisreply.Ask, redisreply.TryAgain):
		p.moved = true
	case !redisreply.Is(err, redisreply.WrongType, redisreply.NoGroup, redisreply.NoSuchKey, redisreply.NoSuchFilter):
		return err
	}
	c.torn()
	return nil
}

// ask sends a single call.
func (s *side) ask(key string, args []any, then func(reply any) error) (torn bool, err error) {
	p := pipeline{side: s}
	p.add(call{key: key, args: args, then: then, torn: func() { torn = true }})
	err = p.run()
	return torn, err
}

// page holds the number of elements that a call requests and their expected size in bytes.
type page struct{ count, bytes int }

// Limits of a page.
const (
	pageBytes = 1 << 20
	pageMax   = 1000
)

// firstPage is small, because the element size is not yet known. Most values fit in it.
var firstPage = page{count: 16, bytes: 16 << 10}

// next returns the page that follows a page of the given size in bytes.
func (p page) next(bytes int) page {
	each := bytes/p.count + 1
	count := max(1, min(pageBytes/each, 8*p.count, pageMax))
	return page{count, count * each}
}

func bytesOf(items [][]byte) (n int) {
	for _, item := range items {
		n += len(item)
	}
	return n
}

// scanned parses an HSCAN, SSCAN or ZSCAN reply in which each element spans group items.
func scanned(reply any, group int) (cursor string, items [][]byte, err error) {
	var list []any
	err = redisreply.Unpack(reply, &cursor, &list)
	if items, err = redis.ByteSlices(list, err); err == nil && len(items)%group != 0 {
		err = errors.New("half an element")
	}
	return cursor, items, err
}

// fieldTimesCall builds an HPEXPIRETIME call for items, which holds alternating fields and values.
func fieldTimesCall(key string, items [][]byte) []any {
	args := []any{"HPEXPIRETIME", key, "FIELDS", len(items) / 2}
	for i := 0; i < len(items); i += 2 {
		args = append(args, items[i])
	}
	return args
}

// fieldTimes returns the expiry times of the fields in items, or none if the hash has changed.
func (s *side) fieldTimes(key string, items [][]byte) (times []int64, err error) {
	_, err = s.ask(key, fieldTimesCall(key, items), func(reply any) (err error) {
		times, err = redis.Int64s(reply, nil)
		return err
	})
	return times, err
}
