// Package credential implements the client side of cluster secret authentication, and of rotating a running cluster's
// password, secret and certificates.
package credential

import (
	"encoding/hex"
	"errors"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/command"
	"redoubt/internal/redis/redisreply"
	"redoubt/wire"
)

// The errors of Prove, besides those of the connection and other error replies.
var (
	errNoSecret       = errors.New("the node has no cluster secret")
	errOtherSecret    = errors.New("the node has another cluster secret")
	errEarlierRelease = errors.New("the node runs a release in which the cluster secret replaces no password")
)

// Prove authenticates conn as an administrator using the cluster secret. See internal/node/join for the protocol.
func Prove(conn redis.Conn, secrets *wire.Secrets) error {
	nonce := hex.EncodeToString(wire.NewNonce())
	challenge, err := redis.String(conn.Do("RAFT", "CHALLENGE", nonce))
	if redisreply.Is(err, redisreply.NoSecret) {
		return errNoSecret
	}
	if err != nil {
		return err
	}
	var exchange wire.Exchange
	var args redis.Args
	for _, word := range []string{"join", "", "", "0", command.LoginMark, "", nonce, challenge} {
		exchange = append(exchange, []byte(word))
		args = append(args, word)
	}
	proof := secrets.Keys(exchange).Proof(wire.Opener)
	reply, err := conn.Do("RAFT", args.Add(hex.EncodeToString(proof))...)
	switch {
	case redisreply.Is(err, redisreply.OtherSecret):
		return errOtherSecret
	case redisreply.Is(err, redisreply.InvalidAddress), err == nil && reply != "OK":
		return errEarlierRelease
	}
	return err
}
