package behaviour

import (
	"crypto/sha1"
	"fmt"
	"testing"
)

var scriptCases = []featureCase{
	{"loaded", loadedScriptServesAll}, {"functions", replacedFunctionServesAll}, {"errors", failedScriptKeepsWrites},
	{"remembered", evalRemembersScript}, {"purge", scriptPurgesAllOrNothing},
}

func loadedScriptServesAll(t *testing.T, d *deployment) {
	a, b, c := d.trio(t)
	sha := a.must("SCRIPT", "LOAD", "return redis.call('incrby', KEYS[1], ARGV[1]) -- "+d.key("")).(string)
	b.want(2, "EVALSHA", sha, "1", d.key("n"), "2")
	c.want(5, "EVALSHA", sha, "1", d.key("n"), "3")
	c.want(1, "EVALSHA", sha, "1", d.keyElsewhere("n"), "1")
	b.want("[0 1]", "SCRIPT", "EXISTS", "none", sha)
	a.want(5, "EVAL_RO", "return redis.call('get', KEYS[1])", "1", d.key("n"))
	d.betweenMoves(func() { a.want("OK", "SCRIPT", "FLUSH") }) // a move may bring scripts back
	b.wantError("NOSCRIPT", "EVALSHA", sha, "1", d.key("n"), "1")
}

func replacedFunctionServesAll(t *testing.T, d *deployment) {
	const library = "#!lua name=lib\nredis.register_function('f', function(keys) return redis.call('incrby', keys[1], %d) end)"
	a, b, c := d.trio(t)
	a.want("lib", "FUNCTION", "LOAD", fmt.Sprintf(library, 1))
	b.want(1, "FCALL", "f", "1", d.key("n"))
	b.want("lib", "FUNCTION", "LOAD", "REPLACE", fmt.Sprintf(library, 10))
	c.want(11, "FCALL", "f", "1", d.key("n"))
	c.want("OK", "FUNCTION", "DELETE", "lib")
	a.wantError("ERR Function not found", "FCALL", "f", "1", d.key("n"))
}

func failedScriptKeepsWrites(t *testing.T, d *deployment) {
	a, b, c := d.trio(t)
	n := d.key("n")
	a.wantError("WRONGTYPE", "EVAL", "redis.call('incr', KEYS[1]) redis.call('lpop', KEYS[1])", "1", n)
	b.wantError("ERR Write commands are not allowed", "EVAL_RO", "return redis.call('incr', KEYS[1])", "1", n)
	// No node may take them for a reason to repeat the call.
	codes := []string{"OWN", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "NOSCRIPT"}
	for _, code := range codes {
		b.wantError(code+" text", "EVAL", "redis.call('incr', KEYS[1]) return {err=ARGV[1]}", "1", n, code+" text")
	}
	c.want(1+len(codes), "GET", n)
}

// evalRemembersScript does as ioredis, which sends the text of a script once for each connection.
func evalRemembersScript(t *testing.T, d *deployment) {
	c := d.dial(t, 1)
	script := "return redis.call('incr', KEYS[1]) -- " + d.key("")
	c.want(1, "EVAL", script, "1", d.keyElsewhere("n"))
	c.wantExec("[1]", []string{"EVALSHA", fmt.Sprintf("%x", sha1.Sum([]byte(script))), "1", d.key("n")})
}

func scriptPurgesAllOrNothing(t *testing.T, d *deployment) {
	a, b, _ := d.trio(t)
	a.must("SET", d.key("cached"), "1")
	a.must("SET", d.keyElsewhere("cached"), "1")
	_, err := b.Do("EVAL", "for _, key in ipairs(redis.call('keys', '*cached')) do redis.call('del', key) end", "0")
	want := 0
	if err != nil && d.shards != nil { // shards may refuse the script
		want = 2
	}
	left := a.must("EXISTS", d.key("cached")).(int) + a.must("EXISTS", d.keyElsewhere("cached")).(int)
	if left != want {
		t.Errorf("the script has left %d of 2 keys, with the error %v", left, err)
	}
}
