package client

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/redis/redisreply"
	"redoubt/internal/system/console"
)

// Call sends one command, and prints the reply as redis-cli would.
func Call(node Target, words []string) error {
	if len(words) == 0 || words[0] == "" {
		return errors.New("the name of the command is missing")
	}
	if len(words) > 1 && strings.EqualFold(words[0], "HELLO") && words[1] == "3" {
		return errors.New("call reads only RESP2: send HELLO without a version")
	}
	conn, err := node.Dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	reply, err := conn.Do(words[0], redis.Args{}.AddFlat(words[1:])...)
	if errors.Is(err, io.EOF) && strings.EqualFold(words[0], "SHUTDOWN") { // it has no reply
		return nil
	}
	if err != nil {
		return node.explainHangUp(err)
	}
	format := redisreply.Raw
	if console.IsTerminal(node.Env.Stdout()) && !strings.EqualFold(words[0], "INFO") {
		format = redisreply.Readable
	}
	_, err = fmt.Fprintln(node.Env.Stdout(), format(reply))
	return err
}
