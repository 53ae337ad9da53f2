// Package logins keeps a rewind from reviving revoked logins.
//
// Users are part of the replicated state, so an earlier state has the passwords of its time. The node that builds a
// cluster from such a state therefore replaces its users in the first entry of the new cluster, before any node serves
// it. The other members receive the result as a snapshot.
//
//   - Carry takes the users of the newest copy that continues the restored one.
//   - If there is no such copy, Configure applies the node's password and ACL file.
//
// A rewind thus undoes no change to the users, not even an intruder's. The plan lists those changes: see Change.
package logins

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/shard"
)

// State is a state machine.
type State interface {
	Users() *fsm.Users
	Settings() fsm.Settings
	Ownership() *fsm.Ownership
}

// Set holds the logins of a state. It contains password hashes, and so may go only where snapshots go.
type Set struct {
	// Version orders the sets of one cluster. Between clusters, see AsOf.
	Version uint64 `json:"version"`
	// Users has the stored rules of each user, by startup.User.
	Users map[string][]byte `json:"users"`
	// Record tells which configured logins have been applied. Without it, they would be applied again, and could undo
	// a later command.
	Record startup.Record `json:"record"`
	// Sharding is the shard.Map.Cluster of a shard that has its home shard's users, or 0.
	Sharding uint64 `json:"sharding,omitempty"`
}

// Of returns the logins of a state.
func Of(state State) (*Set, error) {
	users := state.Users()
	s := &Set{Version: users.Version, Users: map[string][]byte{}, Record: state.Settings().Startup.Record()}
	for _, row := range users.Rows() {
		s.Users[startup.User(row.Name)] = row.Rules
	}
	r, err := shard.Decode(state.Ownership())
	if r != nil && r.Prepared() && !r.Suspended {
		s.Sharding = r.Map.Cluster
	}
	return s, err
}

// Continues reports whether a copy may know later logins than the kept one. An unrelated cluster does not, such as the
// empty one that nodes bootstrap after they have lost everything.
func Continues(other, keep history.Copy) bool {
	lacking := history.Lost(other, keep)
	hasBranchedOff := lacking.After.Index != 0 && AsOf(other) > AsOf(keep)
	return lacking.IsEmpty() || hasBranchedOff
}

// AsOf returns the time up to which a copy knows the logins, in Unix milliseconds. After a rewind, that is later than
// its last write.
func AsOf(c history.Copy) int64 { return max(c.Newest().Time, c.Descent.LoginsAsOf) }

// Differences returns the printable names of the users that two sets do not have in common, in order.
func (s *Set) Differences(other *Set) (names []string) {
	all := maps.Clone(s.Users)
	maps.Copy(all, other.Users)
	for _, entry := range slices.Sorted(maps.Keys(all)) {
		if name, _ := startup.UserOf(entry); !bytes.Equal(s.Users[entry], other.Users[entry]) {
			names = append(names, printable(name))
		}
	}
	return names
}

// printable hides a name that is really a password: ACL SETUSER takes the first rule for a name that was forgotten.
func printable(name string) string {
	if strings.IndexAny(name, "><#!") == 0 {
		return command.Redacted
	}
	return name
}

// Carry returns the calls that give a state the logins of a newer one.
func Carry(state State, own, newest *Set) (calls []fsm.Call) {
	if len(own.Differences(newest)) > 0 {
		calls = append(calls, setUsersCall(newest.Users))
	}
	settings := state.Settings()
	if newest.Record.Entries == nil || settings.Version < gate.StartupValues {
		return calls
	}
	record := newest.Record
	if own.Record.Entries != nil { // the settings are rewound, so their edits must be applied again
		record.Entries = maps.Clone(record.Entries)
		maps.DeleteFunc(record.Entries, func(entry string, _ map[uint64]startup.State) bool {
			return startup.IsSetting(entry)
		})
		for entry, states := range own.Record.Entries {
			if startup.IsSetting(entry) {
				record.Entries[entry] = states
			}
		}
	}
	return append(calls, command.StartupCall(settings.Startup, record))
}

// Configure returns the calls that apply a node's password and ACL file to a state. It leaves out the entries that the
// state has recorded, because commands may have overridden them. Users that the file lacks are only disabled: without a
// record, they may never have been in it.
func Configure(own *Set, configured startup.Values) (calls []fsm.Call) {
	if own.Version == 0 || len(configured) == 0 { // the server supplies the first users
		return nil
	}
	digests := configured.Digests()
	digests[startup.Server] = "" // otherwise an absent entry may yet follow
	unsettled := own.Record.Unsettled(digests)
	isEdited := func(entry string) bool {
		return !own.Record.HasServer || slices.Contains(unsettled, entry) && own.Record.IsEdit(entry, digests, nil)
	}
	users := maps.Clone(own.Users)
	for entry, rules := range configured {
		if _, isUser := startup.UserOf(entry); isUser && isEdited(entry) {
			users[entry] = []byte(rules)
		}
	}
	if !maps.EqualFunc(users, own.Users, bytes.Equal) {
		calls = append(calls, setUsersCall(users))
	}
	for _, entry := range slices.Sorted(maps.Keys(users)) {
		name, _ := startup.UserOf(entry)
		isRemoved := configured.Has(startup.ACLFile) && !configured.Has(entry) && name != acl.DefaultName
		if isRemoved && isEdited(entry) {
			calls = append(calls, callOf("ACL", "SETUSER", name, "off"))
		}
	}
	hasPassword := configured.Has(startup.Password) && !configured.Has(startup.User(acl.DefaultName))
	if hasPassword && isEdited(startup.Password) {
		calls = append(calls, callOf("SETPASSWORD", "ALWAYS", configured[startup.Password]))
	}
	return calls
}

// setUsersCall is command.SetUsersCall for stored rules, which decoding could change at an earlier cluster version.
func setUsersCall(users map[string][]byte) fsm.Call {
	call := command.SetUsersCall(nil)
	for _, entry := range slices.Sorted(maps.Keys(users)) {
		name, _ := startup.UserOf(entry)
		call.Args = append(call.Args, []byte(name), users[entry])
	}
	return call
}

func callOf(words ...string) (call fsm.Call) {
	for _, word := range words {
		call.Args = append(call.Args, []byte(word))
	}
	return call
}
