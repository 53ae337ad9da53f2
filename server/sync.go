package server

import "redoubt/internal/resp"

var errNoReplicas = resp.NewError("ERR nodes replicate by Raft, and have no other replicas: see redoubt --join and redoubt export")

func fullSync(*session, [][]byte) resp.Reply    { return errNoReplicas }
func partialSync(*session, [][]byte) resp.Reply { return errNoReplicas }
func replConf(*session, [][]byte) resp.Reply    { return errNoReplicas }

// syncOptions is what REPLCONF has said about the next SYNC.
type syncOptions struct {
	fileOnly      bool   // the client expects no writes behind the file
	functionsOnly bool   // no keys
	marks         bool   // it takes the file between two marks, as redis-cli does
	bulks         bool   // it takes the file as ordinary replies: its parts, and then OK
	loader        string // one of command.Loaders; "": redis
}
