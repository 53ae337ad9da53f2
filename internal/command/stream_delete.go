package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var xdelexSpec = Spec{
	Name:       "XDELEX",
	Arity:      -5,
	Syntax:     "key [condition: KEEPREF | DELREF | ACKED] IDS (numids id...)",
	Flags:      Write | Fast,
	Keys:       oneKey(KeyRW | KeyDelete),
	Category:   CategoryStream,
	Since:      "8.2.0",
	Version:    gate.Redis8,
	Complexity: "O(M G log N), M ids, G groups, N entries",
	Summary: "Deletes stream entries and returns a status for each. DELREF also removes them from pending lists; " +
		"ACKED deletes only entries that no group still needs.",
	Run:    onKey(lookupStream, cmdXDelEx),
	Origin: LaterRedis,
}

var xackdelSpec = Spec{
	Name:       "XACKDEL",
	Arity:      -6,
	Syntax:     "key group [condition: KEEPREF | DELREF | ACKED] IDS (numids id...)",
	Flags:      Write | Fast,
	Keys:       oneKey(KeyRW | KeyUpdate | KeyDelete),
	Category:   CategoryStream,
	Since:      "8.2.0",
	Version:    gate.Redis8,
	Complexity: "O(M G log N), M ids, G groups, N entries",
	Summary:    "Acknowledges entries and deletes them, as XDELEX does.",
	Run:        cmdXAckDel,
	Origin:     LaterRedis,
}

var (
	errIDsCount   = resp.NewError("ERR Number of IDs must be a positive integer")
	errIDsMissing = resp.NewError("ERR The `numids` parameter must match the number of arguments")
	errIDsNone    = resp.NewError("ERR IDS option is required")
)

// references selects how consumer group references to deleted entries are handled.
type references uint8

const (
	refsDefault references = iota // as refsKeep, but no option has said so
	refsKeep                      // entries remain pending
	refsDelete                    // they do not
	refsAcked                     // entries that a group needs are not deleted
)

// take consumes an argument if it is KEEPREF, DELREF or ACKED and the call has had none of them so far.
func (r *references) take(arg []byte) bool {
	if *r != refsDefault {
		return false
	}
	switch {
	case isOption(arg, "KEEPREF"):
		*r = refsKeep
	case isOption(arg, "DELREF"):
		*r = refsDelete
	case isOption(arg, "ACKED"):
		*r = refsAcked
	}
	return *r != refsDefault
}

// matter reports whether a deletion has to examine the consumer groups.
func (r references) matter() bool { return r == refsDelete || r == refsAcked }

// parseDeletion parses the XDELEX and XACKDEL arguments after the key and group. If there are several ID lists, the
// last one wins.
func parseDeletion(args [][]byte) (ids [][]byte, refs references, bad resp.Reply) {
	for ; len(args) > 0; args = args[1:] {
		switch {
		case refs.take(args[0]):
		case isOption(args[0], "IDS") && len(args) > 1:
			n, ok := parseInt(args[1])
			switch {
			case !ok || n < 1:
				return nil, refs, errIDsCount
			case n > int64(len(args)-2):
				return nil, refs, errIDsMissing
			}
			ids, args = args[2:2+n], args[1+n:]
		default:
			return nil, refs, errSyntax
		}
	}
	if ids == nil {
		return nil, refs, errIDsNone
	}
	return ids, refs, resp.Reply{}
}

// The replies of XDELEX and XACKDEL for a single id.
const (
	entryMissing = -1
	entryDeleted = 1
	entryNeeded  = 2
)

func cmdXDelEx(tx *fsm.Txn, args [][]byte, s *fsm.StreamValue) resp.Reply {
	return deleteEntries(tx, s, nil, args[1], args[2:])
}

func cmdXAckDel(tx *fsm.Txn, args [][]byte) resp.Reply {
	s, g, bad := lookupGroup(tx, args[1], args[2])
	switch {
	case bad.IsError():
		return bad
	case g == nil:
		s = nil
	}
	return deleteEntries(tx, s, g, args[1], args[3:])
}

// deleteEntries deletes the entries named in args. If g is not nil, it deletes only entries pending in g. s may be nil.
func deleteEntries(tx *fsm.Txn, s *fsm.StreamValue, g *fsm.StreamGroup, key []byte, args [][]byte) resp.Reply {
	idArgs, refs, bad := parseDeletion(args)
	if bad.IsError() {
		return bad
	}
	reply := resp.NewArray(make([]resp.Reply, len(idArgs)))
	if s == nil {
		for i := range reply.Elems {
			reply.Elems[i] = resp.NewInt(entryMissing)
		}
		return reply
	}
	ids, bad := parseIDs(idArgs)
	if bad.IsError() {
		return bad
	}
	var groups *fsm.StreamReferences
	if refs.matter() {
		groups = s.References()
	}
	changed, deleted := false, false
	for i, id := range ids {
		result := int64(entryDeleted)
		switch acknowledged := g != nil && g.Forget(id); {
		case g != nil && !acknowledged:
			result = entryMissing
		case refs == refsAcked && groups.Need(id):
			result = entryNeeded
			changed = changed || acknowledged
		default:
			forgotten := refs == refsDelete && groups.Forget(id)
			found := s.Delete(id)
			if !found && !acknowledged {
				result = entryMissing
			}
			changed = changed || acknowledged || forgotten || found
			deleted = deleted || found
		}
		reply.Elems[i] = resp.NewInt(result)
	}
	if changed {
		s.Save()
	}
	if deleted {
		tx.Notify(fsm.EventStream, "xdel", key)
	}
	return reply
}
