package command

import (
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

const (
	aclFlags      = NoScript | Loading | Stale
	aclAdminFlags = Admin | aclFlags
)

// aclCommands are the commands for users and their permissions, which are part of the replicated state.
func (t *versionTable) aclCommands() []Spec {
	return []Spec{
		{
			Name:     "SETUSERS",
			Arity:    -1,
			Flags:    WriteSystem | Internal,
			Category: CategoryServer,
			Since:    "0.5.0",
			Summary:  "Replaces all users.",
			Run:      t.cmdSetUsers,
		},
		{
			Name:     "SETPASSWORD",
			Arity:    3,
			Flags:    WriteSystem | Internal,
			Category: CategoryServer,
			Since:    "0.5.0",
			Summary:  "Sets the password of the default user.",
			Run:      t.cmdSetPassword,
		},
		{
			Name:     startupName,
			Arity:    -startupWords,
			Flags:    Write | Internal | WhileFollowing,
			Version:  gate.StartupValues,
			Category: CategoryServer,
			Since:    sinceNextRelease,
			Summary:  "Applies and records edits of the nodes' configuration.",
			Run:      t.cmdStartup,
		},
		{
			Name:     "ACTAS",
			Arity:    2,
			Flags:    WriteSystem | Internal,
			Category: CategoryServer,
			Since:    "0.5.0",
			Summary:  "Makes another user the caller of the rest of a transaction.",
			Run:      cmdActAs,
		},
		{
			Name:     "LOGIN",
			Arity:    3,
			Flags:    WriteSystem | Internal,
			Category: CategoryServer,
			Since:    "0.5.0",
			Summary:  "Makes a user the caller of the rest of a transaction, if the password is right.",
			Run:      t.cmdLogin,
		},
		{
			Name:       "ACL",
			Arity:      -2,
			Category:   CategoryServer,
			Since:      "6.0.0",
			Complexity: "as the subcommand",
			Summary:    "Manages users and what each may do.",
			Help: []string{
				"CAT [<category>]", "    Lists the categories, or the commands of one.",
				"DELUSER <username> [<username> ...]", "    Deletes users, on all nodes, and closes their connections.",
				"DRYRUN <username> <command> [<arg> ...]",
				"    Tells whether a user may make a call, without making it.",
				"GENPASS [<bits>]", "    Returns a random password, of 256 bits by default.",
				"GETUSER <username>", "    Describes a user.",
				"LIST", "    Describes all users as rules.",
				"LOAD", "    Replaces all users by those in this node's ACL file.",
				"LOG [<count> | RESET]", "    Shows what this node has denied, or forgets it.",
				"SAVE", "    Writes all users to this node's ACL file.",
				"SETUSER <username> <rule> [<rule> ...]", "    Makes or changes a user, on all nodes.",
				"USERS", "    Lists the names of all users.",
				"WHOAMI", "    Returns the user of this connection.",
			},
			Sub: []Spec{
				aclSpec("CAT", -2, aclFlags, "Lists the categories, or the commands of one.", nil).withSyntax(
					"[category]"),
				aclSpec("DELUSER", -3, aclAdminFlags|WriteSystem, "Deletes users and closes their connections.",
					cmdDelUser).
					withSyntax("username..."),
				aclSpec("DRYRUN", -4, aclAdminFlags|ReadSystem, "Tells whether a user may make a call.", t.cmdDryRun).
					withSyntax("username command [arg...]"),
				aclSpec("GENPASS", -2, aclFlags, "Returns a random password.", nil).withSyntax("[bits]"),
				aclSpec("GETUSER", 3, aclAdminFlags|ReadSystem, "Describes a user.", t.cmdGetUser).withSyntax(
					"username"),
				aclSpec("HELP", 2, Loading|Stale, "Lists the subcommands.", nil),
				aclSpec("LIST", 2, aclAdminFlags|ReadSystem, "Describes all users as rules.", t.cmdListUsers),
				aclSpec("LOAD", 2, aclAdminFlags, "Replaces all users by those of the ACL file.", nil),
				aclSpec("LOG", -2, aclAdminFlags, "Shows what was denied.", nil).withSyntax(
					"[operation: count | RESET]"),
				aclSpec("SAVE", 2, aclAdminFlags, "Writes all users to the ACL file.", nil),
				aclSpec("SETUSER", -3, aclAdminFlags|WriteSystem, "Makes or changes a user.", t.cmdSetUser).withSyntax(
					"username [rule...]"),
				aclSpec("USERS", 2, aclAdminFlags|ReadSystem, "Lists the names of all users.", t.cmdUsers),
				aclSpec("WHOAMI", 2, aclFlags, "Returns the user of the connection.", nil),
			},
		},
	}
}

func aclSpec(name string, arity int, flags Flags, summary string, run func(*fsm.Txn, [][]byte) resp.Reply) Spec {
	s := Spec{
		Name:       "ACL " + name,
		Arity:      arity,
		Flags:      flags,
		Category:   CategoryServer,
		Since:      "6.0.0",
		Complexity: "O(N), N users or rules",
		Summary:    summary,
		Run:        run,
	}
	switch name {
	case "DRYRUN":
		s.Since = "7.0.0"
	case "SETUSER":
		s.VersionOf = versionOfSetUser
		s.gatesOptions = true
	case "LOG":
		s.Differs = "Each node keeps its own log."
	case "LOAD", "SAVE":
		s.Differs = "The file is local to this node, but users are cluster-wide."
	}
	if name == "DELUSER" || name == "SAVE" || name == "SETUSER" {
		s.Tips = tipsNodes // the same, though one node would do
	}
	return s
}

// channelsOf describes which arguments of commands are channels.
var channelsOf = map[string]acl.Channels{
	"SUBSCRIBE": {All: true}, "SSUBSCRIBE": {All: true}, "PSUBSCRIBE": {All: true, Patterns: true},
	"PUBLISH": {First: true}, "SPUBLISH": {First: true},
}

// ruleKeys appends a call's keys to dst, each with the ACL access (read, write or both) that it requires.
func (s *Spec) ruleKeys(dst []acl.Key, args [][]byte) []acl.Key {
	add := func(at int, flags KeyFlags) {
		k := acl.Key{Index: at}
		if flags&KeyAccess != 0 {
			k.Access |= acl.Reads
		}
		if flags&(KeyInsert|KeyDelete|KeyUpdate) != 0 {
			k.Access |= acl.Writes
		}
		if flags&NotKey == 0 {
			dst = append(dst, k)
		}
	}
	if s.KeysOf != nil {
		for _, k := range s.KeysOf(args) {
			add(k.Index, k.Flags)
		}
		return dst
	}
	for i := range s.Keys {
		first, last, ok := s.Keys[i].bounds(args)
		if !ok {
			return dst[:0]
		}
		for at := first; at <= last; at += s.Keys[i].Step {
			add(at, s.Keys[i].Flags)
		}
	}
	return dst
}

// Users compiles the stored users: see userCompiler.update.
func (t *versionTable) Users(stored *fsm.Users, before *acl.Users, first []*acl.User) (*acl.Users, error) {
	return t.users.update(stored, before, first)
}

// Permits checks whether a user may make a call while db is selected.
func (t *versionTable) Permits(c *acl.Checker, u *acl.User, spec *Spec, db int, args [][]byte) acl.Denial {
	d := c.Check(u, spec.rule, db, args)
	if d.Reason != acl.NotDenied || spec.Wrapped == nil {
		return d
	}
	if inner, bad := spec.Wrapped(args); !bad.IsError() {
		d = c.Check(u, inner.rule, db, args[spec.wrappedAt:])
		if d.Reason != acl.NotDenied {
			d.Index += spec.wrappedAt
		}
	}
	return d
}

// denies checks a call against the ACL rules of the transaction's user.
func (t *versionTable) denies(tx *fsm.Txn, spec *Spec, args [][]byte) acl.Denial {
	if tx.Caller() == "" {
		return acl.Denial{}
	}
	u := t.users.lookup(tx, tx.Caller())
	if u == nil {
		return acl.Denial{Reason: acl.DeniedCommand}
	}
	return t.Permits(&acl.Checker{}, u, spec, tx.DB(), args)
}

// readsAll reports whether the transaction's user may run a call and read all keys.
func (t *versionTable) readsAll(tx *fsm.Txn, args [][]byte) bool {
	if tx.Caller() == "" {
		return true
	}
	u := t.users.lookup(tx, tx.Caller())
	return u != nil && (&acl.Checker{}).ReadsAll(u, t.Find(args).rule, tx.DB(), args)
}

// deniedInScript records an ACL denial inside a script and returns the error reply.
func (t *versionTable) deniedInScript(tx *fsm.Txn, spec *Spec, args [][]byte, d acl.Denial) resp.Reply {
	tx.Denied(fsm.Denied{Reason: uint8(d.Reason), Object: t.DeniedObject(spec, args, d), Script: true})
	return errorf("ACL failure in script: %s", t.denialText(tx.Caller(), spec, args, d, false))
}

// DeniedObject returns the command, key, channel or database to which access was denied.
func (t *versionTable) DeniedObject(spec *Spec, args [][]byte, d acl.Denial) string {
	isCommand := d.Reason == acl.DeniedCommand || d.Reason == acl.DeniedDatabase && t.Find(args[d.Index:]) != nil
	if !isCommand {
		return string(args[d.Index])
	}
	if d.Index > 0 { // the wrapped command
		spec = t.Find(args[d.Index:])
	}
	return spec.fullName
}

func (t *versionTable) denialText(user string, spec *Spec, args [][]byte, d acl.Denial, verbose bool) string {
	object := t.DeniedObject(spec, args, d)
	switch {
	case d.Reason == acl.DeniedCommand:
		return fmt.Sprintf("User %s has no permissions to run the '%s' command", user, object)
	case d.Reason == acl.DeniedDatabase && verbose:
		return fmt.Sprintf("User %s has no permissions to access database %s", user, args[d.Index])
	case d.Reason == acl.DeniedDatabase:
		return "No permissions to access database"
	case verbose:
		return fmt.Sprintf("User %s has no permissions to access the '%s' %s", user, object, d.Reason)
	}
	return fmt.Sprintf("No permissions to access a %s", d.Reason)
}

// NoPermission returns the NOPERM error for a denied call.
func (t *versionTable) NoPermission(user string, spec *Spec, args [][]byte, d acl.Denial) resp.Reply {
	return resp.NewError("NOPERM " + t.denialText(user, spec, args, d, false))
}

// RulesChanged returns the error for a call in a transaction that was allowed when it was queued.
func RulesChanged(d acl.Denial) resp.Reply {
	why := map[acl.Reason]string{
		acl.DeniedCommand:  "no permission to execute the command or subcommand",
		acl.DeniedKey:      "no permission to touch the specified keys",
		acl.DeniedChannel:  "no permission to access one of the channels used as arguments",
		acl.DeniedDatabase: "no permission",
	}[d.Reason]
	return resp.NewError("NOPERM ACLs rules changed between the moment the transaction was accumulated and " +
		"the EXEC call. This command is no longer allowed for the following reason: " + why)
}
