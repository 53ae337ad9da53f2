package command

import (
	"bytes"
	"slices"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

const (
	startupName = "NODE|STARTUP"
	// startupWords is the length of a StartupCall that applies nothing.
	startupWords = 3
)

// StartupCall returns the call that replaces the record of startup values, and applies edited entries, given as names
// and values. A user without a value is deleted. If the record is no longer old, the call does nothing and returns 0,
// so that a repeated or delayed call cannot undo a command.
func StartupCall(old startup.Stored, record startup.Record, edits ...string) fsm.Call {
	args := [][]byte{[]byte(startupName), strconv.AppendUint(nil, old.Sum(), 10), record.Encode()}
	for _, word := range edits {
		args = append(args, []byte(word))
	}
	return fsm.Call{Args: args}
}

func (t *versionTable) cmdStartup(tx *fsm.Txn, args [][]byte) resp.Reply {
	if (len(args)-startupWords)%2 != 0 {
		return errSyntax
	}
	if string(args[1]) != strconv.FormatUint(tx.Settings().Startup.Sum(), 10) {
		return resp.NewInt(0)
	}
	var pairs []string
	var users []fsm.UserRow
	for edit := range slices.Chunk(args[startupWords:], 2) {
		if startup.IsSetting(string(edit[0])) {
			pairs = append(pairs, wordsOf(edit)...)
		} else if user, ok := t.editedUser(tx, string(edit[0]), edit[1]); ok {
			users = append(users, user)
		} else {
			return errSyntax
		}
	}
	if reply := cmdSetConfig(tx, SetConfigFromFileCall(pairs...).Args); reply.IsError() {
		return reply
	}
	for _, user := range users {
		if before, exists := tx.User(user.Name); user.Rules == nil {
			tx.DropUser(user.Name)
		} else if !bytes.Equal(before.Rules, user.Rules) {
			tx.SetUser(user.Name, user.Rules, !exists && user.Name != acl.DefaultName)
		}
	}
	s := tx.Settings()
	s.Startup = startup.Store(args[2])
	tx.SetSettings(s)
	return resp.OK
}

// editedUser returns the user that results from an edited entry. It has no rules if it is to be deleted.
func (t *versionTable) editedUser(tx *fsm.Txn, entry string, value []byte) (user fsm.UserRow, ok bool) {
	if entry == startup.Password {
		u := t.users.lookup(tx, acl.DefaultName)
		var err error
		// A user who has the password already may be in the middle of a rotation, and still need the old one.
		if !slices.Contains(u.Passwords(), string(value)) {
			u, err = u.With(t.users.rules, []string{"resetpass", "#" + string(value)})
		}
		if err != nil {
			return user, false
		}
		return fsm.UserRow{Name: u.Name, Rules: u.Encode()}, true
	}
	name, isUser := startup.UserOf(entry)
	if len(value) == 0 {
		return fsm.UserRow{Name: name}, isUser && name != acl.DefaultName
	}
	_, err := acl.Decode(t.users.rules, name, 0, value)
	return fsm.UserRow{Name: name, Rules: bytes.Clone(value)}, isUser && acl.ValidName(name) && err == nil
}
