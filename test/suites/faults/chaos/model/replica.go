package model

import (
	"bufio"
	"bytes"
	"slices"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
)

// Replay loads some databases as a Redis replica would, from the file of a full sync and the stream after it. It calls
// visit with each state that the replica's clients could see after a change.
func Replay(file []byte, commands [][]string, dbs []int, visit func(*State) error) error {
	s := &State{}
	if err := s.load(file, dbs); err != nil {
		return err
	}
	err := visit(s)
	var inMulti, changed bool
	for _, args := range commands {
		switch name := args[0]; {
		case err != nil:
			return err
		case name == "MULTI", name == "EXEC":
			inMulti = name == "MULTI"
		case name == "SELECT", name == "SWAPDB":
			s.Apply(args...)
		case name == "PING", name == "PUBLISH", name == "FUNCTION", !slices.Contains(dbs, s.DB):
		case name == "RESTORE":
			const footerBytes = 10
			serialized := []byte(args[3][:len(args[3])-footerBytes])
			entry := rdb.Entry{Key: []byte(args[1]), ExpireAt: int64(number(args[2])), Value: serialized}
			err = s.restore(&rdb.Piece{Entry: entry})
			changed = true
		default:
			s.Apply(args...)
			changed = true
		}
		if changed && !inMulti && err == nil {
			err = visit(s)
			changed = false
		}
	}
	return err
}

func (s *State) load(file []byte, dbs []int) error {
	streamDB := 0
	err := rdb.ReadPieces(bufio.NewReader(bytes.NewReader(file)), func(p *rdb.Piece) error {
		if string(p.Name) == "repl-stream-db" {
			streamDB = number(string(p.Aux))
		}
		if p.Key == nil || !slices.Contains(dbs, p.DB) {
			return nil
		}
		s.DB = p.DB
		return s.restore(p)
	})
	s.DB = streamDB
	return err
}

// restore stores a serialized value. Only strings get long enough to have several pieces.
func (s *State) restore(p *rdb.Piece) error {
	apply := func(words ...[]byte) error {
		var args []string
		for _, word := range words {
			args = append(args, string(word))
		}
		s.Apply(args...)
		return nil
	}
	if rdb.KindOf(p.Value) == rdb.String {
		part, _ := rdb.AnyString(p.Value) // a malformed one shows as a wrong value
		if p.Continues {
			return apply([]byte("APPEND"), p.Key, part)
		}
		return rebuild.String(apply, p.Key, part, p.ExpireAt)
	}
	v, err := rdb.Parse(p.Value)
	if err != nil {
		return err
	}
	return rebuild.Value(apply, p.Key, v, p.ExpireAt)
}
