// Package join implements both sides of adding a node to a running cluster. Client requests admission, and Gate
// authenticates the request on the member that receives it.
//
// If the cluster has a secret, the two sides authenticate each other with a challenge-response exchange on the client
// port, without sending the secret:
//
//	RAFT CHALLENGE nonce                                                          -> challenge
//	RAFT JOIN address address incarnation version commands nonce challenge proof  -> tag and members
//
// The proof covers the whole request and is valid only once. The tag authenticates the reply, so that an impostor
// cannot hand the node a membership of its own.
package join

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"sync"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/wire"
)

const (
	// challengeTTL is how long a challenge is valid.
	challengeTTL = 10 * time.Second
	// tagHex and nonceHex are lengths in hexadecimal digits.
	tagHex, nonceHex = 2 * wire.TagBytes, 2 * wire.NonceBytes
)

// Gate issues challenges and checks proofs. Challenges are signed, so the gate stores only those that were answered.
type Gate struct {
	secrets *wire.Secrets
	clock   func() time.Duration
	key     []byte // signs challenges

	mu   sync.Mutex
	used map[string]time.Duration // challenges that were answered correctly, and when
}

// NewGate returns a gate for a cluster with these secrets, which are nil if it has none. clock must be monotonic.
func NewGate(secrets *wire.Secrets, clock func() time.Duration) *Gate {
	return &Gate{secrets: secrets, clock: clock, key: wire.NewNonce(), used: map[string]time.Duration{}}
}

// Challenge answers RAFT CHALLENGE.
func (g *Gate) Challenge(nonce []byte) resp.Reply {
	switch {
	case !g.secrets.HasSecret():
		return errNoSecret
	case len(nonce) != nonceHex:
		return errNonce
	}
	at := binary.BigEndian.AppendUint64(nil, uint64(g.clock()))
	return resp.NewBulkString(hex.EncodeToString(append(at, g.sign(at, string(nonce))...)))
}

// Answer returns the reply to an admitted node. keys are the result of CheckProof.
func Answer(keys *wire.Keys, members []byte) resp.Reply {
	if keys != nil {
		members = append(hex.AppendEncode(nil, keys.MAC(wire.Accepter).Tag(members)), members...)
	}
	return resp.NewBulk(members)
}

func (g *Gate) sign(at []byte, nonce string) []byte {
	mac := hmac.New(sha256.New, g.key)
	mac.Write(at)
	mac.Write([]byte(nonce))
	return mac.Sum(nil)[:wire.NonceBytes-len(at)]
}

// valid reports whether this gate has issued a challenge for the nonce, and the challenge has not expired.
func (g *Gate) valid(challenge, nonce string, now time.Duration) bool {
	b, err := decodeHex([]byte(challenge))
	if err != nil || len(b) != wire.NonceBytes || !hmac.Equal(b[8:], g.sign(b[:8], nonce)) {
		return false
	}
	return now-time.Duration(binary.BigEndian.Uint64(b)) <= challengeTTL
}

// use marks a challenge as answered, and reports whether this is the first time.
func (g *Gate) use(challenge string, now time.Duration) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.used, func(_ string, at time.Duration) bool { return now-at > challengeTTL })
	_, again := g.used[challenge]
	g.used[challenge] = now
	return !again
}

var (
	errNoSecret = resp.NewError("ERR this node has no cluster secret: set --cluster-secret-file on all nodes")
	errNoProof  = resp.NewError(
		"ERR this cluster has a secret: start the node that joins with the same --cluster-secret-file")
	errWrongSecret = resp.NewError(
		"ERR the cluster secret of the node that joins is not that of this node, which --cluster-secret-file names")
	errChallenge = resp.NewError(
		"ERR the challenge is not one of this node, or too old, or was answered before: ask for another")
	errNonce = resp.NewError("ERR invalid nonce")
)

// CheckProof verifies the arguments of RAFT JOIN, and returns the keys for the answer, or an error reply. If there is
// a proof, the last three arguments are nonce, challenge and proof. Otherwise the keys are nil.
func (g *Gate) CheckProof(request [][]byte) (*wire.Keys, resp.Reply) {
	secrets := g.secrets
	proven := len(request) > joinArgs
	switch {
	case !proven && secrets.Optional():
		return nil, resp.Reply{}
	case !proven:
		return nil, errNoProof
	case !secrets.HasSecret():
		return nil, errNoSecret
	}
	last := len(request) - 1
	nonce := string(request[last-2])
	challenge := string(request[last-1])
	if !g.valid(challenge, nonce, g.clock()) {
		return nil, errChallenge
	}
	keys := g.keysOf(request)
	switch {
	case keys == nil:
		return nil, errWrongSecret
	case !g.use(challenge, g.clock()):
		return nil, errChallenge
	}
	return keys, resp.Reply{}
}

// Recheck returns an error reply if the request's secret is no longer accepted. The request must have passed
// CheckProof.
func (g *Gate) Recheck(request [][]byte) resp.Reply {
	if len(request) <= joinArgs || g.keysOf(request) == nil {
		return errWrongSecret
	}
	return resp.OK
}

// keysOf checks the proof in a request's last argument, and returns the matching secret's keys, or nil.
func (g *Gate) keysOf(request [][]byte) *wire.Keys {
	last := len(request) - 1
	proof, err := decodeHex(request[last])
	if err != nil {
		return nil
	}
	return g.secrets.Check(exchange(request[:last]), proof)
}

// joinArgs is the number of arguments of RAFT JOIN without a proof. The last one, which describes the commands, is
// optional. A proof adds proofArgs arguments.
const joinArgs, proofArgs = 5, 3

// LearnerSuffix follows the version in the RAFT JOIN of a node that is to remain a learner. It is not a separate
// argument because a request with a proof is already at the argument limit for unauthenticated clients.
const LearnerSuffix = "+learner"

// ShardSuffix follows the version in the RAFT JOIN of a cluster that is to become a shard. The arguments before it are
// then the addresses of its nodes, the sharded cluster that it belongs to or 0, and its cluster id. The answer is the
// map.
const ShardSuffix = "+shard"

// CommandsIn returns the description of the joining node's commands from the arguments of RAFT JOIN, or nil if there
// is none. ok is false if the number of arguments is wrong.
func CommandsIn(request [][]byte) (description []byte, ok bool) {
	own := len(request)
	if own > joinArgs {
		own -= proofArgs
	}
	if own == joinArgs {
		description = request[joinArgs-1]
	}
	return description, own == joinArgs || own == joinArgs-1
}

// exchange returns what the proof covers, which is the whole request.
func exchange(request [][]byte) wire.Exchange {
	return append(wire.Exchange{[]byte("join")}, request...)
}

func decodeHex(text []byte) ([]byte, error) { return hex.AppendDecode(nil, text) }
