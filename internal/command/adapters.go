package command

import (
	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// runFunc is the type of Spec.Run.
type runFunc = func(tx *fsm.Txn, args [][]byte) resp.Reply

// lookupFunc returns the value at a key, or the error for a key of another type.
type lookupFunc[V any] = func(tx *fsm.Txn, key []byte) (V, resp.Reply)

// onKey returns the Run of a command that looks up its key, args[1], before it checks any other argument. The function
// run is called only if the lookup succeeds. A command that checks an argument first calls the lookup function itself.
func onKey[V any](lookup lookupFunc[V], run func(tx *fsm.Txn, args [][]byte, value V) resp.Reply) runFunc {
	return func(tx *fsm.Txn, args [][]byte) resp.Reply {
		value, bad := lookup(tx, args[1])
		if bad.IsError() {
			return bad
		}
		return run(tx, args, value)
	}
}

// variant returns the Run of one command of a family that shares an implementation. Each call gets its own copy of the
// parameters.
func variant[P any](run func(tx *fsm.Txn, args [][]byte, parameters P) resp.Reply, parameters P) runFunc {
	return func(tx *fsm.Txn, args [][]byte) resp.Reply { return run(tx, args, parameters) }
}

// sized is the value of a collection. A key that does not exist has a value of length 0.
type sized interface{ Len() int64 }

// cmdLen implements HLEN, LLEN, SCARD and ZCARD.
func cmdLen[V sized](_ *fsm.Txn, _ [][]byte, value V) resp.Reply { return resp.NewInt(value.Len()) }

// popFromFirst calls pop for the first of the keys whose collection is not empty. It returns a null array if there is
// none.
func popFromFirst[V sized](
	tx *fsm.Txn, keys [][]byte, lookup lookupFunc[V], pop func(key []byte, value V) resp.Reply,
) resp.Reply {
	for _, key := range keys {
		value, bad := lookup(tx, key)
		switch {
		case bad.IsError():
			return bad
		case value.Len() > 0:
			return pop(key, value)
		}
	}
	return resp.NilArray
}

// countTrue calls do for each item in order, and returns how often it has returned true.
func countTrue[T any](items []T, do func(T) bool) (count int64) {
	for _, item := range items {
		if do(item) {
			count++
		}
	}
	return count
}
