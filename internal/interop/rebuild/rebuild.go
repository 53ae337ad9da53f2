// Package rebuild converts a value into the ordinary commands that recreate it, in batches small enough for any server.
// It is used by both import and export.
package rebuild

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// Send sends a command. The caller may reuse the arguments afterwards.
type Send func(args ...[]byte) error

// Limits of a command that writes a part of a collection, unless a single element is larger.
const (
	batchArgs  = 1000
	batchBytes = 256 << 10
)

// Batch collects arguments for a command that takes many elements.
type Batch struct {
	send  Send
	head  [][]byte // the command and the key
	args  [][]byte
	bytes int
}

// NewBatch returns a batch for a command on a key.
func NewBatch(to Send, command string, key []byte) *Batch {
	return &Batch{send: to, head: [][]byte{[]byte(command), key}}
}

// Add adds the arguments of one element.
func (b *Batch) Add(args ...[]byte) error {
	size := 0
	for _, arg := range args {
		size += len(arg)
	}
	if b.bytes+size > batchBytes || len(b.args)+len(args) > batchArgs {
		if err := b.End(); err != nil {
			return err
		}
	}
	b.args = append(b.args, args...)
	b.bytes += size
	return nil
}

// End sends the remaining elements.
func (b *Batch) End() error {
	if len(b.args) == 0 {
		return nil
	}
	err := b.send(slices.Concat(b.head, b.args)...)
	b.args = nil
	b.bytes = 0
	return err
}

// stringPiece is the size of the pieces in which a string is written if it is too long for one argument.
const stringPiece = 16 << 20

// String sends commands that replace a key with a string. The expiry time is 0 for a key that does not expire.
func String(to Send, key, text []byte, at int64) error {
	// A node limits the size of the whole command, too.
	piece, command := max(rdb.StringBytesMax-len(key), batchBytes), "SET"
	if len(text) > piece {
		piece = min(piece, stringPiece)
	}
	for ; command == "SET" || len(text) > 0; command = "APPEND" {
		part := text[:min(piece, len(text))]
		if err := to([]byte(command), key, part); err != nil {
			return err
		}
		text = text[len(part):]
	}
	return ExpireAt(to, key, at)
}

// Value is like String, but for collections and streams.
func Value(to Send, key []byte, v *rdb.Value, at int64) error {
	if err := to([]byte("DEL"), key); err != nil {
		return err
	}
	var err error
	if v.Kind == rdb.Stream {
		err = Stream(to, key, v.Stream, v.Entries())
	} else {
		err = writeCollection(to, key, v)
	}
	if err != nil {
		return err
	}
	return ExpireAt(to, key, at)
}

// ExpireAt sends the expiry time of a key, unless the time is 0.
func ExpireAt(to Send, key []byte, at int64) error {
	if at == 0 {
		return nil
	}
	return to([]byte("PEXPIREAT"), key, resp.Decimal(at))
}

// ExpireField sends the expiry time of a hash field, if the field has one.
func ExpireField(to Send, key, field []byte, at int64) error {
	if at <= 0 {
		return nil
	}
	return to([]byte("HPEXPIREAT"), key, resp.Decimal(at), []byte("FIELDS"), []byte("1"), field)
}

// writeCollection sends the elements of a list, set, sorted set or hash.
func writeCollection(to Send, key []byte, v *rdb.Value) error {
	b := NewBatch(to,
		map[rdb.Kind]string{rdb.List: "RPUSH", rdb.Set: "SADD", rdb.ZSet: "ZADD", rdb.Hash: "HSET"}[v.Kind], key)
	switch v.Kind {
	case rdb.ZSet:
		for member, score := range v.Members() {
			if err := b.Add(scoreText(score), member); err != nil {
				return err
			}
		}
	case rdb.Hash:
		for field, value := range v.Fields() {
			if err := b.Add(field, value); err != nil {
				return err
			}
		}
	default:
		for element := range v.Elements() {
			if err := b.Add(element); err != nil {
				return err
			}
		}
	}
	if err := b.End(); err != nil || !v.Expires() {
		return err
	}
	for f := range v.Expiring() {
		if err := ExpireField(to, key, f.Name, f.ExpireAt); err != nil {
			return err
		}
	}
	return nil
}

func scoreText(score float64) []byte {
	switch {
	case math.IsInf(score, 1):
		return []byte("inf")
	case math.IsInf(score, -1):
		return []byte("-inf")
	}
	return strconv.AppendFloat(nil, score, 'g', -1, 64)
}

// IDText formats the id of a stream entry as an argument.
func IDText(id rdb.StreamID) []byte { return fmt.Appendf(nil, "%d-%d", id.MS, id.Seq) }
