package behaviour

import (
	"fmt"
	"testing"
)

var onceCases = []featureCase{{"repeated", repeatedCallsRunOnce}, {"acknowledged", acknowledgedCallsAreRefused}}

func repeatedCallsRunOnce(t *testing.T, d *deployment) {
	const calls = 10
	a, b, c := d.trio(t)
	session, n := d.key("session"), d.key("n")
	once := func(i int) []string { return []string{"ONCE", session, fmt.Sprint(i), "0", "INCR", n} }
	a.want(0, "SESSION", "OPEN", session)
	for i := 1; i <= calls; i++ {
		a.post(once(i)...)
		b.want(i, once(i)...)
		a.wantNext(i)
	}
	d.awaitMove(t)
	for i := 1; i <= calls; i++ {
		c.want(i, once(i)...)
	}
	b.want(1, "SESSION", "CLOSE", session)
	c.wantError("NOSESSION", once(1)...)
	a.want(calls, "GET", n)
}

func acknowledgedCallsAreRefused(t *testing.T, d *deployment) {
	a, b, c := d.trio(t)
	session := d.key("session")
	a.want(0, "SESSION", "OPEN", session)
	b.want(1, "ONCE", session, "2", "1", "INCR", d.key("n"))
	c.wantError("OLDSEQUENCE", "ONCE", session, "1", "0", "INCR", d.keyElsewhere("n"))
}
