package backend

import (
	"context"
	"net"
	"slices"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/internal/shard/admin"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/execute"
)

var (
	errUnknownUser = resp.NewError(
		"NOPERM The home shard does not know the user of this connection; nothing was changed")
	errNoFirstUsers = shard.Refusal("ERR the home shard has no users yet, because its ACL file is unusable")
)

// HomeConfig configures a Home.
type HomeConfig struct {
	Context context.Context // done when the server closes
	Execute *execute.Config
	Shards  link.Cluster
	Node    admin.Node
	Log     *zap.Logger

	Leading    func() bool
	HasStarted func() bool // reports whether the node has its data and its users
	HasJoined  func() bool // see access.Config
}

// Home changes users and common settings. With shards they are changed at the home shard, which copies them to the
// others. It is safe for concurrent use.
type Home struct {
	cfg      HomeConfig
	table    *command.Table
	users    *access.Users
	failures execute.Failures
	copier   *admin.Copier
}

// NewHome returns a Home that accepts the changes of other shards.
func NewHome(cfg HomeConfig) *Home {
	h := &Home{
		cfg:      cfg,
		table:    cfg.Execute.Table,
		users:    cfg.Execute.Users,
		failures: cfg.Execute.Failures,
	}
	h.copier = admin.NewCopier(admin.Config{
		Cluster:      cfg.Shards,
		Node:         cfg.Node,
		OpenDefault:  h.table.OpenDefaultUser().Encode(),
		Logger:       cfg.Log,
		Leading:      cfg.Leading,
		StoreInitial: h.storeInitialUsers,
		Execute:      h.changeHere,
	})
	return h
}

// Run copies users and settings until the server closes.
func (h *Home) Run() { h.copier.Run(h.cfg.Context) }

func (h *Home) isElsewhere() bool {
	v := h.cfg.Shards.View()
	return v != nil && v.Self != shard.Home
}

// Change applies a change on the node's own behalf.
func (h *Home) Change(change admin.Change) resp.Reply {
	if h.isElsewhere() {
		return h.copier.Forward(h.cfg.Context, change)
	}
	return h.changeHere(change)
}

// changeFor implements Backend.ChangeUsers for the client with the given ID.
func (h *Home) changeFor(ctx context.Context, c *execute.Client, id int64, call [][]byte, change fsm.Call) resp.Reply {
	if h.isElsewhere() {
		if err := c.BarrierFor(call); err != nil {
			return h.failures.Reply(err)
		}
		return h.copier.Forward(ctx, admin.Change{
			Call:          change.Args,
			Command:       slices.Clone(call[:2]),
			User:          []byte(c.Who.Name()),
			Born:          c.Who.Generation(),
			Administrator: c.Who.IsAdministrator(),
		})
	}
	reply := c.ReplyFor(call, &fsm.Request{
		Calls:  []fsm.Call{change},
		Client: uint64(id),
	})
	if h.cfg.Shards.View() == nil {
		return reply
	}
	return admin.Spread(h.cfg.Context, h.cfg.Shards, reply) // the change may have ended ctx
}

// storeInitialUsers keeps other shards from copying an open default user while this node's configuration protects it.
func (h *Home) storeInitialUsers() error {
	if !h.cfg.HasStarted() {
		return nodeinfo.ErrNoLeader
	}
	if err := h.users.ProposeInitial(); err != nil {
		return err
	}
	if users := h.users.Current(); users.Version == 0 && !users.Default().NeedsNoAuth() && !h.cfg.HasJoined() {
		return errNoFirstUsers
	}
	return nil
}

// changeHere applies a change on the home shard. It reauthorizes the user, because the forwarding shard may not know
// yet that the permission was revoked.
func (h *Home) changeHere(change admin.Change) resp.Reply {
	spec := h.table.Find(change.Command)
	if spec == nil {
		return command.Unknown(change.Command)
	}
	if err := h.storeInitialUsers(); err != nil {
		return admin.Reply(err)
	}
	client := execute.NewStandalone(h.cfg.Execute, &net.TCPAddr{})
	check := func() error {
		users := h.users.Current()
		user := FindUser(users, string(change.User), change.Born)
		if user == nil {
			return execute.ReplyError{Reply: errUnknownUser}
		}
		client.Who.LogIn(users, user, nil, true)
		if change.Administrator {
			client.Who.BeAdministrator(users)
		}
		if refusal := h.users.Permits(client.Who, spec, acl.AnyDatabase, change.Command); refusal.IsError() {
			return execute.ReplyError{Reply: refusal}
		}
		return nil
	}
	h.users.Refresh()
	req := &fsm.Request{Calls: []fsm.Call{{Args: change.Call}}}
	err := check()
	if err == nil {
		client.Serve(func() { err = client.Do(req, check) })
	}
	if err != nil {
		return h.failures.Reply(err)
	}
	return req.Replies[0]
}

// FindUser returns the user that another shard has named, or nil. The default user cannot be deleted, so its name
// identifies it.
func FindUser(users *acl.Users, name string, generation uint64) *acl.User {
	if user := users.Find(name); user != nil && (user.Born == generation || name == acl.DefaultName) {
		return user
	}
	return nil
}
