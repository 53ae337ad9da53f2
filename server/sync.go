package server

import "redoubt/internal/resp"

var errNoReplicas = resp.NewError("ERR nodes replicate by Raft, and have no other replicas: see redoubt --join and redoubt export")

func fullSync(*session, [][]byte) resp.Reply    { return errNoReplicas }
func partialSync(*session, [][]byte) resp.Reply { return errNoReplicas }
func replConf(*session, [][]byte) resp.Reply    { return errNoReplicas }
