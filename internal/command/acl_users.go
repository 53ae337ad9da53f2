package command

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

var (
	errUserName    = resp.NewError("ERR Usernames can't contain spaces or null characters")
	errDropDefault = resp.NewError("ERR The 'default' user cannot be removed")
)

// hashPasswords replaces the passwords in an ACL SETUSER call with their hashes, to keep them out of the log.
func hashPasswords(args [][]byte) [][]byte {
	return append(slices.Clone(args[:3]), acl.HashPasswords(args[3:])...)
}

func wordsOf(args [][]byte) []string {
	list := make([]string, len(args))
	for i := range args {
		list[i] = string(args[i])
	}
	return list
}

func (t *versionTable) cmdSetUser(tx *fsm.Txn, args [][]byte) resp.Reply {
	name := string(args[2])
	if !acl.ValidName(name) {
		return errUserName
	}
	before := t.users.lookup(tx, name)
	fresh := before == nil
	if fresh {
		before = acl.New(t.users.rules, name, 0)
	}
	changed, err := before.With(t.users.rules, wordsOf(args[3:]))
	if err != nil {
		return errorf("%s", err)
	}
	tx.SetUser(name, changed.Encode(), fresh)
	return resp.OK
}

func cmdDelUser(tx *fsm.Txn, args [][]byte) resp.Reply {
	for _, name := range args[2:] {
		if string(name) == acl.DefaultName {
			return errDropDefault
		}
	}
	return resp.NewInt(countTrue(args[2:], func(name []byte) bool { return tx.DropUser(string(name)) }))
}

func (t *versionTable) cmdUsers(tx *fsm.Txn, _ [][]byte) resp.Reply {
	return resp.ArrayFrom(t.users.all(tx), func(u *acl.User) resp.Reply { return resp.NewBulkString(u.Name) })
}

func (t *versionTable) cmdListUsers(tx *fsm.Txn, _ [][]byte) resp.Reply {
	return resp.ArrayFrom(t.users.all(tx), func(u *acl.User) resp.Reply { return resp.NewBulkString(u.String()) })
}

func (t *versionTable) cmdGetUser(tx *fsm.Txn, args [][]byte) resp.Reply {
	u := t.users.lookup(tx, string(args[2]))
	if u == nil {
		return resp.Nil
	}
	parts := u.Selectors()
	confined := u.Confined()
	selectors := resp.ArrayFrom(parts[1:], func(p acl.Selector) resp.Reply {
		return resp.NewMap(selectorFields(p, confined))
	})
	fields := []resp.Reply{
		resp.NewBulkString("flags"), resp.NewSet(resp.BulkArray(u.Flags()).Elems),
		resp.NewBulkString("passwords"), resp.BulkArray(u.Passwords()),
	}
	fields = append(fields, selectorFields(parts[0], confined)...)
	return resp.NewMap(append(fields, resp.NewBulkString("selectors"), selectors))
}

// selectorFields returns Redis's selector fields, plus Valkey's if the user has database rules.
func selectorFields(p acl.Selector, confined bool) []resp.Reply {
	fields := []resp.Reply{
		resp.NewBulkString("commands"), resp.NewBulkString(p.Commands),
		resp.NewBulkString("keys"), resp.NewBulkString(p.Keys),
		resp.NewBulkString("channels"), resp.NewBulkString(p.Channels),
	}
	if confined {
		fields = append(fields, resp.NewBulkString("databases"), resp.NewBulkString(p.Databases))
	}
	return fields
}

func (t *versionTable) cmdDryRun(tx *fsm.Txn, args [][]byte) resp.Reply {
	name, call := string(args[2]), args[3:]
	u := t.users.lookup(tx, name)
	if u == nil {
		return errorf("User '%s' not found", cString(args[2]))
	}
	spec := t.Find(call)
	if spec == nil || spec.Flags&Internal != 0 {
		return errorf("Command '%s' not found", cString(call[0]))
	}
	if bad := spec.CheckArity(call); bad.IsError() {
		return bad
	}
	if d := t.Permits(&acl.Checker{}, u, spec, tx.DB(), call); d.Reason != acl.NotDenied {
		return resp.NewBulkString(t.denialText(name, spec, call, d, true))
	}
	return resp.OK
}

// SetUsersCall returns the call that replaces all users.
func SetUsersCall(all []*acl.User) fsm.Call {
	args := [][]byte{[]byte("SETUSERS")}
	for _, u := range all {
		args = append(args, []byte(u.Name), u.Encode())
	}
	return fsm.Call{Args: args}
}

func (t *versionTable) cmdSetUsers(tx *fsm.Txn, args [][]byte) resp.Reply {
	pairs := args[1:]
	named := map[string]bool{}
	for i := 0; i < len(pairs); i += 2 {
		name := string(pairs[i])
		if i+1 == len(pairs) || named[name] || !acl.ValidName(name) {
			return errSyntax
		}
		if _, err := acl.Decode(t.users.rules, name, 0, pairs[i+1]); err != nil {
			return errSyntax
		}
		named[name] = true
	}
	for _, name := range tx.UserNames() {
		if name != acl.DefaultName {
			tx.DropUser(name)
		}
	}
	if !named[acl.DefaultName] {
		tx.SetUser(acl.DefaultName, acl.NewDefault(t.users.rules).Encode(), false)
	}
	for ; len(pairs) > 0; pairs = pairs[2:] {
		name := string(pairs[0])
		tx.SetUser(name, bytes.Clone(pairs[1]), name != acl.DefaultName)
	}
	return resp.OK
}

// SetPasswordCall returns the call that sets the password of the default user, as CONFIG SET requirepass
// does; nil removes it. With once it has no effect if any user was ever set.
func SetPasswordCall(once bool, password *acl.PasswordHash) fsm.Call {
	args := [][]byte{[]byte("SETPASSWORD"), []byte("ALWAYS"), nil}
	if once {
		args[1] = []byte("ONCE")
	}
	if password != nil {
		args[2] = []byte(password.Hex())
	}
	return fsm.Call{Args: args}
}

func (t *versionTable) cmdSetPassword(tx *fsm.Txn, args [][]byte) resp.Reply {
	if isOption(args[1], "ONCE") && tx.UserVersion() != 0 {
		return resp.NewInt(0)
	}
	changed, err := withPassword(t.users.rules, t.users.lookup(tx, acl.DefaultName), string(args[2]))
	if err != nil {
		return errorf("%s", err)
	}
	tx.SetUser(acl.DefaultName, changed.Encode(), false)
	return resp.OK
}

// ActAsCall returns the call that switches users for the rest of a transaction. read is set for read-only transactions.
func ActAsCall(user string, read bool) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("ACTAS"), []byte(user)}, Read: read}
}

func cmdActAs(tx *fsm.Txn, args [][]byte) resp.Reply {
	tx.ActAs(string(args[1]))
	return resp.OK
}

// LoginCall returns the call that switches users for the rest of a transaction if the password matches. Inside a
// transaction, the password can only be checked at execution time. The reply is 1, or 0 for a wrong password.
func LoginCall(user string, proof acl.PasswordHash) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("LOGIN"), []byte(user), proof[:]}}
}

func (t *versionTable) cmdLogin(tx *fsm.Txn, args [][]byte) resp.Reply {
	u := t.users.lookup(tx, string(args[1]))
	if len(args[2]) != len(acl.PasswordHash{}) || u == nil || !u.Accepts(acl.PasswordHash(args[2])) {
		return resp.NewInt(0)
	}
	tx.Login(u.Name)
	return resp.NewInt(1)
}

// withPassword returns a user with one password, given by its hash. Without a hash the user needs no password.
func withPassword(index *acl.Index, u *acl.User, hash string) (*acl.User, error) {
	if hash == "" {
		return u.With(index, []string{"resetpass", "nopass"})
	}
	return u.With(index, []string{"resetpass", "#" + hash})
}

// DefaultUser returns the default user with a password.
func (t *versionTable) DefaultUser(password acl.PasswordHash) *acl.User {
	u, err := withPassword(t.users.rules, acl.NewDefault(t.users.rules), password.Hex())
	if err != nil {
		panic(err) // the rules do not depend on anything
	}
	return u
}

// OpenDefaultUser returns the default user of a cluster that has never changed it.
func (t *versionTable) OpenDefaultUser() *acl.User { return acl.NewDefault(t.users.rules) }

// WithLogin returns a user with u's permissions and like's credentials. like must require a password or be disabled.
func (t *versionTable) WithLogin(u, like *acl.User) *acl.User {
	rules := []string{"resetpass"}
	if !like.On() {
		rules = append(rules, "off")
	}
	for _, hash := range like.Passwords() {
		rules = append(rules, "#"+hash)
	}
	changed, err := u.With(t.users.rules, rules)
	if err != nil {
		panic(err) // the hashes of a user are valid
	}
	return changed
}

// NobodyLogsIn returns a disabled default user, with which no connection can authenticate.
func (t *versionTable) NobodyLogsIn() *acl.User { return acl.New(t.users.rules, acl.DefaultName, 0) }

// Categories returns the reply of ACL CAT.
func (t *versionTable) Categories(args [][]byte) resp.Reply {
	if len(args) == 2 {
		return resp.BulkArray(t.versions.aclCategories())
	}
	category := t.users.rules.Category(string(cString(args[2])))
	if category == 0 {
		return errorf("Unknown category '%.128s'", cString(args[2]))
	}
	return resp.BulkArray(t.users.rules.In(category))
}

// LoadUsers parses an ACL file, which has a user per line in the form of ACL LIST. The error lists all
// problems, with Redis's texts and the name of the file.
func (t *versionTable) LoadUsers(name string, text []byte) ([]*acl.User, error) {
	var all []*acl.User
	var problems strings.Builder
	seen := map[string]bool{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.Trim(line, " \t\r\n")
		if line == "" {
			continue
		}
		words := strings.Split(line, " ")
		switch {
		case words[0] != "user" || len(words) < 2:
			fmt.Fprintf(&problems, "%s:%d should start with user keyword followed by the username. ", name, i+1)
			continue
		case !acl.ValidName(words[1]):
			fmt.Fprintf(&problems, "'%s:%d: username '%s' contains invalid characters. ", name, i+1, words[1])
			continue
		case seen[words[1]]:
			fmt.Fprintf(&problems, "WARNING: Duplicate user '%s' found on line %d. ", words[1], i+1)
			continue
		}
		seen[words[1]] = true
		all = append(all, t.loadUser(&problems, name, i+1, words))
	}
	if problems.Len() > 0 {
		return nil,
			fmt.Errorf("%sWARNING: ACL errors detected, no change to the previously active ACL rules was performed",
				problems.String())
	}
	return all, nil
}

// NamesUnknown reports whether one of the rules names a command or a category that does not exist.
func (t *versionTable) NamesUnknown(rules ...string) bool {
	_, wrong := acl.New(t.users.rules, acl.DefaultName, 0).Check(t.users.rules, rules)
	for _, p := range wrong {
		if errors.Is(p.Err, acl.ErrUnknown) {
			return true
		}
	}
	return false
}

// loadUser parses one line of an ACL file and appends any errors to problems.
func (t *versionTable) loadUser(problems *strings.Builder, name string, line int, words []string) *acl.User {
	rules, err := acl.MergeSelectors(words[2:])
	if err != nil {
		fmt.Fprintf(problems, "%s:%d: Unmatched parenthesis in selector definition.", name, line)
	}
	for i := range rules {
		rules[i] = strings.Trim(rules[i], "\t\r\n")
	}
	u, wrong := acl.New(t.users.rules, words[1], 0).Check(t.users.rules, rules)
	reported := false
	for _, p := range wrong {
		if p.Err == acl.ErrUnknown {
			fmt.Fprintf(problems, "%s:%d: Error in applying operation '%s': %s. ", name, line, p.Rule, p.Err)
		} else if !reported {
			fmt.Fprintf(problems, "%s:%d: %s. ", name, line, p.Err)
			reported = true
		}
	}
	return u
}
