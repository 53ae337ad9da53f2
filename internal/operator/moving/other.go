package moving

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/operator/client"
	"redoubt/internal/redis/redisreply"
)

// dialOther connects to the second server of a subcommand. Its errors name the flags for that server, which begin with
// prefix.
func dialOther(server client.Target, prefix string) (redis.Conn, error) {
	conn, err := server.Dial()
	if err != nil {
		text := err.Error()
		for _, flag := range []string{"password", "cacert", "cert", "key", "tls"} {
			text = strings.ReplaceAll(text, "--"+flag, "--"+prefix+"-"+flag)
		}
		return nil, errors.New(text)
	}
	if _, err := conn.Do("PING"); err != nil && !redisreply.Is(err, redisreply.NoPerm) {
		_ = conn.Close()
		return nil, fmt.Errorf(
			"%v; REDOUBT_%s_PASSWORD, --%s-user and --%[3]s-tls configure access to the other server",
			err, strings.ToUpper(prefix), prefix)
	}
	return conn, nil
}
