package logins

import (
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/fsm"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/shard"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
)

// Change is a logged call that concerns a user. It may have failed or changed nothing, which only a replay could tell.
// It holds no secret.
type Change struct {
	User  string `json:"user"`
	How   string `json:"how"`
	Index uint64 `json:"index"`
	Time  int64  `json:"time"` // in Unix milliseconds
}

// Changes holds the last Change of each user.
type Changes map[string]Change

// Add records a change from another log, unless the user has a later one.
func (all Changes) Add(c Change) {
	if c.Time >= all[c.User].Time {
		all[c.User] = c
	}
}

// LastIndex returns the index of the last change, or 0.
func (all Changes) LastIndex() (index uint64) {
	for _, c := range all {
		index = max(index, c.Index)
	}
	return index
}

// AddEntry records the changes in the next entry of a log.
func (all Changes) AddEntry(table *command.Table, e *pb.Entry) error {
	entry, err := raftnode.Effects(e)
	note := func(user []byte, how string) {
		name := printable(string(user))
		all[name] = Change{User: name, How: how, Index: entry.Index, Time: raftnode.TimeOfDay(e)}
	}
	for i := 0; i < len(entry.Proposals) && err == nil; i++ {
		err = table.EachClientCall(entry.Proposals[i].Payload, func(c fsm.Call) error {
			if spec := table.Find(c.Args); spec != nil && !spec.CheckArity(c.Args).IsError() {
				eachUser(spec.Name, c.Args, note)
			}
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("log entry %d: %w", e.GetIndex(), err)
	}
	return nil
}

// eachUser calls note for each user that a call concerns.
func eachUser(name string, args [][]byte, note func(user []byte, how string)) {
	switch name {
	case "ACL SETUSER":
		note(args[2], "added or changed")
	case "ACL DELUSER":
		for _, user := range args[2:] {
			note(user, "deleted")
		}
	case "SETPASSWORD":
		note([]byte(acl.DefaultName), "password changed")
	case "SETUSERS":
		const how = "replaced along with all users"
		note([]byte(acl.DefaultName), how)
		for pair := range slices.Chunk(args[1:], 2) {
			note(pair[0], how)
		}
	case "NODE|STARTUP":
		const how = "edited in the configuration"
		for edit := range slices.Chunk(args[3:], 2) {
			if user, isUser := startup.UserOf(string(edit[0])); isUser {
				note([]byte(user), how)
			} else if string(edit[0]) == startup.Password {
				note([]byte(acl.DefaultName), how)
			}
		}
	case shard.StepCommand:
		step, _ := shard.Parse(args) // a malformed step changes nothing
		if copied, ok := step.(*shard.Copy); ok {
			for _, user := range copied.Changes {
				note(user.Name, "copied from the home shard")
			}
		}
	}
}

// readBytes limits the entries that InLog reads at once.
const readBytes = 16 << 20

// InLog returns the changes in a node's log after an index. With an error, it returns those that it has found.
func InLog(table *command.Table, log *raftlog.Log, after uint64) (Changes, error) {
	all := Changes{}
	first, _ := log.FirstIndex() // both are in memory
	last, _ := log.LastIndex()
	for next := max(first, after+1); next <= last; {
		entries, err := log.Entries(next, last+1, readBytes)
		for i := 0; i < len(entries) && err == nil; i++ {
			err = all.AddEntry(table, entries[i])
		}
		if err != nil {
			return all, err
		}
		next += uint64(len(entries))
	}
	return all, nil
}
