package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/dial"
)

// nodeAddr holds the flags with which a command connects to a node.
type nodeAddr struct {
	Addr       string        `help:"Client address of a node." default:"127.0.0.1:6379"`
	Timeout    time.Duration `help:"How long to wait for each reply." default:"30s"`
	loginFlags `embed:""`
}

// loginFlags holds the credentials of a user. Other users of the machine can see flags, so a password is better kept in a file or
// in the environment.
type loginFlags struct {
	User         string `help:"User to log in as. Default: the default user, if there is a password."`
	Password     string `help:"Password of --user; REDOUBT_PASSWORD or --password-file hide it from other users of this machine."`
	PasswordFile string `help:"File with the password of --user in its first line."`
}

// password returns the password, "" if there is none.
func (c loginFlags) password() (string, error) {
	if c.PasswordFile == "" {
		return c.Password, nil
	}
	text, err := os.ReadFile(c.PasswordFile)
	if err != nil {
		return "", fmt.Errorf("--password-file: %w", err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimSuffix(line, "\r"), nil
}

// dialer opens the connections of all commands.
var dialer dial.Dialer

// dial connects to the node.
func (a nodeAddr) dial(flags *nodeFlags) (redis.Conn, error) {
	password, err := a.password()
	if err != nil {
		return nil, err
	}
	secure, err := flags.clientTLS()
	if err != nil {
		return nil, err
	}
	connect := func(_, addr string) (net.Conn, error) { return dialer.Dial(context.Background(), addr, a.Timeout) }
	return redis.Dial("tcp", a.Addr, redis.DialNetDial(connect), redis.DialReadTimeout(a.Timeout),
		redis.DialWriteTimeout(a.Timeout), redis.DialTLSHandshakeTimeout(a.Timeout), redis.DialUseTLS(secure != nil), redis.DialTLSConfig(secure),
		redis.DialUsername(a.User), redis.DialPassword(password))
}
