package export

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/redis/redisreply"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// draftLifetime is how long a draft outlasts its last command.
const draftLifetime = 5 * time.Minute

var errDraftLost = errors.New("its temporary key was deleted, was evicted or has expired")

// draft is a temporary key in which a merger builds a value that is too large for one command.
//
// A draft expires, in case the merger is killed. Its expiry time also reveals that it has vanished halfway, because the
// next command then creates a key without one.
type draft struct {
	*merger
	subject   string
	key, name []byte
	exists    bool
}

func (m *merger) build(key []byte, write builder) error {
	d := draft{merger: m, subject: m.describe(key), key: key}
	isTaken := false
	m.queue(d.subject, func(reply any, err error) error {
		isTaken, err = redis.Bool(reply, err)
		return err
	}, []byte("EXISTS"), key)
	if err := m.flush(); err != nil {
		return err
	}
	if isTaken {
		m.kept(d.subject)
		return nil
	}
	d.name = draftName(key)
	expireAt, err := write(d.send)
	err = cmp.Or(err, m.flush())
	if err == nil && expireAt != noKey {
		d.publish(expireAt)
	}
	m.queue(d.subject, mustSucceed, []byte("DEL"), d.name)
	return cmp.Or(m.flush(), err)
}

// draftName returns a unique name in the slot of key. It begins with key, so that the same spread rule and ACL patterns
// apply to both.
func draftName(key []byte) []byte {
	prefix := fmt.Appendf(nil, "%s.redoubt-export.%s.", key, rand.Text())
	for n, slot := int64(0), slots.Of(key); ; n++ {
		if name := strconv.AppendInt(prefix, n, 10); slots.Of(name) == slot {
			return name
		}
	}
}

// send is a rebuild.Send that redirects the commands for the key to the draft.
func (d *draft) send(args ...[]byte) error {
	args = slices.Clone(args)
	command := string(args[0])
	if command == "XGROUP" {
		args[2] = d.name
	} else {
		args[1] = d.name
	}
	d.queue(d.subject, mustSucceed, args...)
	renew := [][]byte{[]byte("PEXPIRE"), d.name, resp.Decimal(draftLifetime.Milliseconds())}
	switch {
	case command == "DEL":
		d.exists = false
		return nil
	case d.exists:
		d.queue(d.subject, mustFindDraft, append(renew, []byte("XX"))...)
		return d.flushIfFull()
	}
	d.exists = true
	d.queue(d.subject, mustFindDraft, renew...)
	return d.flush() // until then the draft would last for ever
}

func mustFindDraft(reply any, err error) error {
	found, err := redis.Bool(reply, err)
	if err == nil && !found {
		return errDraftLost
	}
	return err
}

// publish queues a transaction that gives the draft the expiry time and the name of the key, unless that key exists.
func (d *draft) publish(expireAt int64) {
	d.queue(d.subject, mustSucceed, []byte("MULTI"))
	if expireAt == 0 {
		d.queue(d.subject, mustSucceed, []byte("PERSIST"), d.name)
	} else {
		d.queue(d.subject, mustSucceed, []byte("PEXPIREAT"), d.name, resp.Decimal(expireAt))
	}
	d.queue(d.subject, mustSucceed, []byte("RENAMENX"), d.name, d.key)
	d.queue(d.subject, d.countPublished, []byte("EXEC"))
}

// countPublished handles the reply to the transaction of publish.
func (d *draft) countPublished(reply any, err error) error {
	replies, err := redis.Values(reply, err)
	if len(replies) != 2 {
		return cmp.Or(err, errors.New("EXEC has an unexpected answer"))
	}
	if err := mustFindDraft(replies[0], nil); err != nil {
		return err
	}
	isRenamed, err := redis.Bool(replies[1], nil)
	switch {
	case redisreply.Is(err, redisreply.NoSuchKey): // the expiry time has passed
	case err != nil:
		return err
	case isRenamed:
		d.result.Keys++
	default:
		d.kept(d.subject)
	}
	return nil
}
