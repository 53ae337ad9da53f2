package access

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

// ErrNoAuth is the reply to a client that has to log in first.
var ErrNoAuth = resp.NewError("NOAUTH Authentication required.")

// Permits returns the error for a call that the client must not make while db is selected, or a reply of kind None.
func (u *Users) Permits(who *Identity, spec *command.Spec, db int, args [][]byte) resp.Reply {
	who.denial = acl.Denial{}
	switch {
	case !who.limited || command.ProvesSecret(spec, args):
		return resp.Reply{}
	case who.mustLogIn && spec.Flags&command.NoAuth == 0:
		return ErrNoAuth
	case who.mustLogIn:
		return resp.Reply{}
	}
	who.denial = u.cfg.Table.Permits(&who.checker, who.user, spec, db, args)
	if who.denial.Reason == acl.NotDenied {
		return resp.Reply{}
	}
	return u.cfg.Table.NoPermission(who.user.Name, spec, args, who.denial)
}

// Sees reports whether the client may make a call, without preparing an entry for ACL LOG.
func (u *Users) Sees(who *Identity, args [][]byte) bool {
	defer who.ForgetDenial()
	spec, _ := u.cfg.Table.Resolve(args)
	return spec != nil && !u.Permits(who, spec, acl.AnyDatabase, args).IsError()
}

// IsPremature reports whether a keyspace call must wait for ProposeInitial, and records that in who. Until then, the
// state machine would run a restricted user's scripts without restrictions, and any change to the users would prevent
// the initial users from being created.
func (u *Users) IsPremature(who *Identity, spec *command.Spec) bool {
	who.premature = u.areInitial() && !who.trusted &&
		(who.limited || spec.Flags&(command.WriteSystem|command.ReadSystem) != 0)
	return who.premature
}

// RefreshAfterDenial brings the users up to date after a call was denied or was premature. It reports whether the
// call has to be checked again, since another node may have granted the right a moment ago.
func (u *Users) RefreshAfterDenial(who *Identity) bool {
	if who.premature {
		// Waiting is worthwhile while the node is starting, but not once it knows that it is far behind.
		return !u.engine.Loading() && u.ProposeInitial() == nil
	}
	return who.denial.Reason != acl.NotDenied && u.askLeader(who.users)
}

// LogDenial adds the client's last call to ACL LOG if its ACL rules denied it. client returns the client's CLIENT LIST
// line.
func (u *Users) LogDenial(who *Identity, context string, args [][]byte, client func() string) {
	if d := who.denial; d.Reason != acl.NotDenied {
		who.denial = acl.Denial{}
		spec := u.cfg.Table.Find(args)
		u.Denials.Add(d.Reason, context, spec.Name, u.cfg.Table.DeniedObject(spec, args, d), who.name, client())
	}
}

// Recheck checks a call that was queued or has been waiting against the current rules of a user, and adds a denial
// to ACL LOG.
func (u *Users) Recheck(checker *acl.Checker, user *acl.User, spec *command.Spec, db int, args [][]byte,
	context string, client func() string) acl.Denial {
	d := u.cfg.Table.Permits(checker, user, spec, db, args)
	if d.Reason != acl.NotDenied {
		u.Denials.Add(d.Reason, context, spec.Name, u.cfg.Table.DeniedObject(spec, args, d), user.Name, client())
	}
	return d
}

// LogDeniedInRequest adds to ACL LOG the calls that the engine has denied: those made by scripts, and those that
// follow a change of users in the same transaction.
func (u *Users) LogDeniedInRequest(req *fsm.Request, client string) {
	for _, d := range req.Denied {
		context := InTransaction
		if d.Script {
			context = inScript
		}
		u.Denials.Add(acl.Reason(d.Reason), context, "", d.Object, d.Caller, client)
	}
	req.Denied = nil
}
