package behaviour

import (
	"fmt"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

var expiryCases = []featureCase{
	{"swept", untouchedKeysExpire}, {"fields", expiredFieldsStayGone}, {"exact", expiryTimesAreKept},
}

// untouchedKeysExpire lets keys of many slots expire that nobody reads.
func untouchedKeysExpire(t *testing.T, d *deployment) {
	d.configure(t, "notify-keyspace-events", "Ex")
	defer d.configure(t, "notify-keyspace-events", "")
	reader, subscriber, writer := d.trio(t)
	defer subscriber.Close()
	subscriber.must("SUBSCRIBE", "__keyevent@0__:expired")
	pending := map[any]bool{}
	calls := [][]string{{"SET", d.key("lasting"), "1", "EX", "10000"}}
	for i := range 100 {
		key := d.keyInSlot(i, "brief")
		pending[key] = true
		calls = append(calls, []string{"SET", key, "1", "PX", fmt.Sprint(1 + 2*i)})
	}
	writer.mustAll(calls...)
	for len(pending) > 0 {
		reply, err := subscriber.Receive()
		message, _ := reply.([]any)
		if len(message) != 3 || !pending[message[2]] {
			t.Fatalf("received %v, %v, while %d keys have yet to expire", reply, err, len(pending))
		}
		delete(pending, message[2])
	}
	reader.want([]string{d.key("lasting")}, "KEYS", "*"+d.prefix+"*")
}

func expiredFieldsStayGone(t *testing.T, d *deployment) {
	a, b, c := d.trio(t)
	hash := d.key("hash")
	a.must("HSET", hash, "brief", "1", "lasting", "2")
	a.want("[1]", "HEXPIRE", hash, "10000", "FIELDS", "1", "lasting")
	a.want("[1]", "HPEXPIRE", hash, "50", "FIELDS", "1", "brief")
	nodetest.Eventually(t, "the field expires", func() bool { return b.must("HGET", hash, "brief") == nil })
	c.want("[lasting 2]", "HGETALL", hash)
	d.awaitMove(t)
	a.want("[-2 1]", "HPERSIST", hash, "FIELDS", "2", "brief", "lasting")
}

func expiryTimesAreKept(t *testing.T, d *deployment) {
	_, writer, reader := d.trio(t)
	at := fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
	writer.must("SET", d.key("lease"), "1", "PXAT", at)
	for range 2 {
		d.awaitMove(t)
		reader.want(at, "PEXPIRETIME", d.key("lease"))
	}
}
