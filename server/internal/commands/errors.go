package commands

import "redoubt/internal/redis/resp"

// ErrNotHere is the reply to commands that require a different front end.
var ErrNotHere = resp.NewError("ERR this command is not supported by this server")

// ErrUnblocked ends a wait after CLIENT UNBLOCK with ERROR.
var ErrUnblocked = resp.NewFailure(resp.CauseUnblocked, "UNBLOCKED client unblocked via CLIENT UNBLOCK")

// ErrLoading is the reply of a node that is behind and finds no other node to serve its clients. Client
// libraries know the code, and retry.
var ErrLoading = resp.NewFailure(resp.CauseLoading, "LOADING Redoubt is loading the dataset in memory")
