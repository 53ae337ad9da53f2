//go:build e2e

package soak_test

import (
	"context"
	"strconv"
	"sync"
	"time"

	"redoubt/test/nodetest"
)

// channel has clients that publish numbers, and others that subscribe for a while. A subscriber that misses a
// message must be disconnected soon.
type channel struct {
	tally
	mu   sync.Mutex
	sent []message // by their number
}

type message struct{ began, answered time.Time }

const (
	// noticeMax is how long it may take until a subscriber that has missed a message is disconnected: four
	// election timeouts, and time for busy machines.
	noticeMax = 8 * time.Second
	// silenceMax is shorter. After it a subscriber leaves by itself, since a network may keep the news from it.
	silenceMax = 5 * time.Second
)

func (l *channel) step(ctx context.Context, c *client) {
	if c.number%clientsOfLoad == 0 {
		l.publish(c)
		return
	}
	l.listen(ctx, c)
}

func (l *channel) publish(c *client) {
	l.mu.Lock()
	number := len(l.sent)
	l.sent = append(l.sent, message{began: time.Now()})
	l.mu.Unlock()
	if _, o := c.call("PUBLISH", "channel", strconv.Itoa(number)); o == done {
		l.mu.Lock()
		l.sent[number].answered = time.Now()
		l.mu.Unlock()
	}
}

// listen subscribes for half a minute or until the connection ends.
func (l *channel) listen(ctx context.Context, c *client) {
	conn, err := nodetest.Dial(c.cluster.anyAddr(c.rnd))
	if err != nil {
		c.refused()
		return
	}
	conn.Timeout = answerMax
	defer conn.Close()
	if _, err := conn.Do("SUBSCRIBE", "channel"); err != nil {
		c.refused()
		return
	}
	confirmed := time.Now()
	l.mu.Lock()
	first := len(l.sent)
	l.mu.Unlock()
	conn.Timeout = silenceMax
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	got := make(map[int]bool)
	for {
		reply, err := conn.Receive()
		if err != nil {
			break
		}
		number, _ := strconv.Atoi(reply.([]any)[2].(string))
		if got[number] {
			l.doubled.Add(1)
		}
		got[number] = true
		l.done.Add(1)
	}
	l.compare(first, got, confirmed, time.Now())
}

// compare counts the messages that a subscriber has missed without being told.
func (l *channel) compare(first int, got map[int]bool, confirmed, ended time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, m := range l.sent[first:] {
		if !m.answered.IsZero() && m.began.After(confirmed) && ended.Sub(m.answered) > noticeMax && !got[first+number] {
			l.lost.Add(1)
		}
	}
}

func (l *channel) settle(*client) {}
