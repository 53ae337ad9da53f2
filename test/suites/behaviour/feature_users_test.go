package behaviour

import (
	"testing"
)

var userCases = []featureCase{{"rules", rulesConfineUser}, {"changes", changedRulesHoldAtOnce}}

// dialConfined creates a user who has only the keys and channels "own*", and logs in as the second client.
func (d *deployment) dialConfined(t *testing.T) (c *client, user string) {
	user, c = d.key("user"), d.dial(t, 1)
	d.dial(t, 0).must("ACL", "SETUSER", user, "on", ">secret", "~"+d.key("own*"), "&own*", "+@all", "-del")
	c.wantError("WRONGPASS", "AUTH", user, "wrong")
	c.want("OK", "AUTH", user, "secret")
	return c, user
}

func rulesConfineUser(t *testing.T, d *deployment) {
	const undeclared = "return redis.call('incr', ARGV[1])"
	c, user := d.dialConfined(t)
	own, foreign := d.key("own"), d.key("foreign")
	c.want(user, "ACL", "WHOAMI")
	c.want("OK", "SET", own, "1")
	d.awaitMove(t)
	c.wantError("NOPERM", "GET", foreign)
	c.wantError("NOPERM", "DEL", own)
	c.wantError("NOPERM", "PUBLISH", "foreign", "text")
	c.wantError("ERR ACL failure in script", "EVAL", undeclared, "1", own, foreign)
	c.want("RESET", "RESET")
	c.want(1, "EVAL", undeclared, "1", own, foreign)
}

func changedRulesHoldAtOnce(t *testing.T, d *deployment) {
	c, user := d.dialConfined(t)
	admin, own := d.dial(t, 2), d.key("own")
	c.want(1, "INCR", own)
	admin.must("ACL", "SETUSER", user, "-incr", "+del")
	c.wantError("NOPERM", "INCR", own)
	c.want(1, "DEL", own)
	admin.want(1, "ACL", "DELUSER", user)
	reply, err := c.Do("SET", own, "1")
	if err == nil {
		t.Errorf("a deleted user got %v", reply)
	}
	admin.want(0, "EXISTS", own)
}
