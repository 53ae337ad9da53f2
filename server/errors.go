package server

import (
	"redoubt/internal/redis/resp"
)

// Fixed error replies.
var (
	errWrongPass   = resp.NewError("WRONGPASS invalid username-password pair or user is disabled.")
	errMaxClients  = resp.NewError("ERR max number of clients reached")
	errNotSelected = resp.NewError("ERR the write is meant for a database that this connection could not select")
	errPanicked    = resp.NewError("ERR internal error: the command failed; see the server log")
)
