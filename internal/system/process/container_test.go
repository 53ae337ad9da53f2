package process

import "testing"

func TestEndsWithProgram(t *testing.T) {
	for script, want := range map[string]bool{
		`redis-server redis.conf`:                                         true,
		`"/usr/bin/redis-server" "$@" 2>&1;`:                              true,
		`touch /var/log/redis-server.log && redis-server redis.conf`:      true,
		`chown redis . && TZ=UTC gosu redis redis-server redis.conf`:      true,
		"redis-server \\\n  --daemonize yes\n":                            true,
		`redis-server --daemonize yes && app`:                             false,
		`redis-server --daemonize yes && test -x ./redis-server`:          false,
		`redis-server --daemonize yes;seed;pkill redis-server || true`:    false,
		`(redis-server --daemonize yes)&&[ -x /usr/bin/redis-server ]`:    false,
		`$REDIS --daemonize yes && pkill redis-server`:                    false,
		`redis-server --daemonize yes && seed && exec redis-server r.cfg`: false,
	} {
		if got := endsWithProgram(script, "/usr/local/bin/redis-server"); got != want {
			t.Errorf("%q: got %t, want %t", script, got, want)
		}
	}
}
