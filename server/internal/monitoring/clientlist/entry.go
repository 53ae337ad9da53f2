// Package clientlist formats CLIENT LIST output, and implements the filters that it shares with CLIENT KILL.
package clientlist

import (
	"cmp"
	"strconv"
	"strings"
	"time"
)

// Entry is a snapshot of a client's state.
type Entry struct {
	ID                              int64
	Addr, LocalAddr                 string
	FD                              int
	Name, LibName, LibVersion, User string
	Age, Idle                       time.Duration
	Flags                           string
	DB, Protocol                    int
	Command                         string // the last one; empty if there was none
	Redirect                        int64  // the client that gets its invalidations
	CapaRedirect                    bool   // it has sent CLIENT CAPA redirect

	Channels, Patterns, ShardChannels int32 // subscriptions
	Queued                            int   // calls since MULTI; -1 outside a transaction

	// The memory of the idle connection, the running pipeline, the running call and the transaction.
	BaseBytes, QueryBytes, ArgBytes, MultiBytes int64
	OutputPieces, OutputBytes                   int // replies that the client has yet to read
}

func (e *Entry) clientType() string {
	if strings.Contains(e.Flags, "P") {
		return "PUBSUB"
	}
	if strings.Contains(e.Flags, "S") {
		return "REPLICA"
	}
	return "NORMAL"
}

// Append appends the line of CLIENT LIST, without the line break. A connection has buffers only while a pipeline is
// executed, so qbuf is the size of the pipeline, and qbuf-free, rbs, rbp and obl are always 0.
func (e *Entry) Append(line []byte) []byte {
	events := "r"
	if e.OutputPieces > 0 {
		events = "rw"
	}
	total := e.BaseBytes + e.QueryBytes + e.ArgBytes + e.MultiBytes + int64(e.OutputBytes)
	text := func(label, value string) { line = append(append(line, label...), value...) }
	number := func(label string, value int64) { line = strconv.AppendInt(append(line, label...), value, 10) }
	number("id=", e.ID)
	text(" addr=", e.Addr)
	text(" laddr=", e.LocalAddr)
	number(" fd=", int64(e.FD))
	text(" name=", e.Name)
	number(" age=", int64(e.Age/time.Second))
	number(" idle=", int64(max(0, e.Idle/time.Second)))
	text(" flags=", e.Flags)
	number(" db=", int64(e.DB))
	number(" sub=", int64(e.Channels))
	number(" psub=", int64(e.Patterns))
	number(" ssub=", int64(e.ShardChannels))
	number(" multi=", int64(e.Queued))
	number(" qbuf=", e.QueryBytes)
	number(" qbuf-free=0 argv-mem=", e.ArgBytes)
	number(" multi-mem=", e.MultiBytes)
	number(" rbs=0 rbp=0 obl=0 oll=", int64(e.OutputPieces))
	number(" omem=", int64(e.OutputBytes))
	number(" tot-mem=", total)
	text(" events=", events)
	text(" cmd=", cmp.Or(e.Command, "NULL"))
	text(" user=", e.User)
	number(" redir=", e.Redirect)
	number(" resp=", int64(e.Protocol))
	text(" lib-name=", e.LibName)
	text(" lib-ver=", e.LibVersion)
	return line
}
