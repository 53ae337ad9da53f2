package command

import (
	"errors"
	"fmt"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
)

// replicaCommands are the calls that a node makes for its Redis replicas.
var replicaCommands = []Spec{
	replicaSpec("NODE|PSYNC", 3, Write|WhileFollowing, cmdAdmitReplica,
		"Decides whether a replica with an id and an offset may be served."),
	replicaSpec("NODE|RDB", 2, ReadOnly|Scan, cmdReplicaFile, "Returns the position and the RDB file of a full sync."),
	replicaSpec("NODE|SENDINDEXES", 1, Write|WhileFollowing, cmdReplicateIndexes,
		"Sends replicas the definitions of all search indexes, which an RDB file lacks."),
	replicaSpec("NODE|PING", 1, Write|WhileFollowing, cmdPingReplicas, "Sends replicas a heartbeat."),
}

func replicaSpec(name string, arity int, flags Flags, run func(*fsm.Txn, [][]byte) resp.Reply, summary string) Spec {
	return Spec{
		Name:     name,
		Arity:    arity,
		Flags:    flags | Internal,
		Version:  gate.Replicas,
		Category: CategoryServer,
		Since:    "0.10.0",
		Summary:  summary,
		Run:      run,
	}
}

// ErrFenced is the error for a write behind the write fence.
var ErrFenced = resp.NewFailure(resp.CauseReadOnly, "NOREPLICAS Not enough good replicas to write.")

// writeRefusal returns the error for a write while tx.RefusesWrites.
func writeRefusal(tx *fsm.Txn) resp.Reply {
	if isFenced(tx) {
		return ErrFenced
	}
	return ErrFollowing
}

// isFenced reports whether the write fence is the reason why the cluster rejects writes.
func isFenced(tx *fsm.Txn) bool {
	return tx.Replication().IsFenced() && !tx.Following().Active
}

// AdmitReplicaCall returns the call that runs replication.State.Admit. The reply is OK or an error.
func AdmitReplicaCall(id string, offset int64) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("NODE|PSYNC"), []byte(id), resp.Decimal(offset)}}
}

func cmdAdmitReplica(tx *fsm.Txn, args [][]byte) resp.Reply {
	offset, _ := parseInt(args[2])
	if tx.Replicas() == nil {
		return errorf("the cluster follows a server, or replicate-for is none")
	}
	if err := tx.Replication().Admit(string(args[1]), offset); err != nil {
		return errorf("%s", err)
	}
	if tx.Version() >= gate.FaithfulEffects {
		tx.Replication().BeginSelecting()
	}
	return resp.OK
}

// PingReplicasCall returns the call that sends a heartbeat, and records that a replica is online.
func PingReplicasCall() fsm.Call { return fsm.Call{Args: [][]byte{[]byte("NODE|PING")}} }

func cmdPingReplicas(tx *fsm.Txn, _ [][]byte) resp.Reply {
	if to, state := tx.Replicas(), tx.Replication(); to != nil {
		state.EndSelecting() // a replica that resumed needs no SELECT
		to.In(int(state.DB)).Add("PING")
		state.Heartbeat = tx.ToClock(tx.Now())
	}
	return resp.OK
}

// ReplicaFileCall returns the read for a full sync, whose reply is a stream for ReadReplicaHeader. With sized, the file
// is encoded twice, so that its size is known in advance.
//
// The read must follow AdmitReplicaCall. Its reply is null if no SELECT would follow the file, because a heartbeat or
// another full sync has ended the effect of that call. The caller then repeats both.
func ReplicaFileCall(sized bool) fsm.Call {
	return fsm.Call{Read: true, Args: [][]byte{[]byte("NODE|RDB"), strconv.AppendBool(nil, sized)}}
}

// ReplicaHeader describes the file of a full sync.
type ReplicaHeader struct {
	replication.Position
	Size int64 // 0 unless it was asked for
}

const replicaHeaderFormat = "+%d %d %d %d"

// ReadReplicaHeader reads the reply to ReplicaFileCall up to the first byte of the file. That may take a pass over
// all keys, during which it calls progress. The error names a key if the replica cannot hold the data.
func ReadReplicaHeader(file *resp.Stream, progress func() error) (h ReplicaHeader, err error) {
	for err == nil {
		var parts []resp.Reply
		if parts, err = file.Next(); err != nil {
			break
		}
		switch text := string(parts[0].Bytes); {
		case text == "":
			err = progress()
		case text[0] == '-':
			err = errors.New(text[1:])
		default:
			_, err = fmt.Sscanf(text, replicaHeaderFormat, &h.ID.Lineage, &h.ID.Generation, &h.Offset, &h.Size)
			return h, err
		}
	}
	return h, err
}

func cmdReplicaFile(tx *fsm.Txn, args [][]byte) resp.Reply {
	sized := isOption(args[1], "TRUE")
	if tx.Version() >= gate.FaithfulEffects && !tx.Replication().WillSelect() {
		return resp.Nil
	}
	return tx.LongText(func(tx *fsm.Txn, out func(part []byte)) {
		defer tx.IncludeExpired()()
		state := tx.Replication()
		if what := findUnsupported(tx, func() { out(nil) }); what != "" {
			out([]byte("-" + tx.CannotHold(what).Text))
			return
		}
		write := func(out func(part []byte)) {
			w := rdb.NewWriter(out, state.Target.Format(tx.FieldsExpire()), tx.ToClock(tx.Now()))
			// A replica that saves the file unchanged recovers its replication position from these fields after a
			// restart.
			w.Aux("repl-stream-db", resp.Decimal(state.StartDB()))
			w.Aux("repl-id", []byte(state.ID.String()))
			w.Aux("repl-offset", resp.Decimal(state.Offset))
			exportLibraries(tx, w)
			exportDatabases(tx, w)
			w.End()
		}
		size := 0
		if sized {
			write(func(part []byte) {
				size += len(part)
				out(nil)
			})
		}
		out(fmt.Appendf(nil, replicaHeaderFormat, state.ID.Lineage, state.ID.Generation, state.Offset, size))
		write(out)
	})
}

// findUnsupported names the first library, index or key that replicas cannot hold, or returns "".
func findUnsupported(tx *fsm.Txn, progress func()) string {
	for _, name := range tx.Libraries() {
		if text, _, _ := tx.Library(name); needsValkey(tx, text) {
			return fmt.Sprintf("%s, such as %q", valkeyLibraries, name)
		}
	}
	// Only a pass over all keys finds module types, but hashes with expiring fields are counted.
	lacks := tx.Lacks
	if !lacks(replication.JSON|replication.RedisModules) && !(lacks(replication.FieldExpiry) && tx.FieldsExpire()) {
		return ""
	}
	const keysPerStep = 256
	keys := 0
	for db := range fsm.Databases {
		tx.Use(db)
		if all := index.All(fsm.IndexesOf(tx)); len(all) > 0 && lacks(replication.RedisModules) {
			return fmt.Sprintf("%s, such as %+.100q", searchIndexes, all[0].Name)
		}
		for key, row := range tx.Rows() {
			if what := tx.Unsupported(row); what != "" {
				return fmt.Sprintf("%s: see the key %+.100q in database %d", what, key, db)
			}
			keys++
			if keys%keysPerStep == 0 {
				progress()
			}
		}
	}
	return ""
}

const valkeyLibraries = "libraries that use the table 'server'"

// needsValkey reports whether a valid library would fail to load on the replicas because it requires Valkey.
func needsValkey(tx *fsm.Txn, library []byte) bool {
	if !tx.Lacks(replication.Valkey) {
		return false
	}
	_, err := loadLibrary(library, gate.ValkeyNames-1)
	return err != nil
}
