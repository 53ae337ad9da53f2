// Package caching implements the subcommands of CLIENT for client-side caching.
package caching

import (
	"strings"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/tracking"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	// Tracker is nil until the first StartTracking.
	Tracker() *tracking.Tracker
	StartTracking(mode tracking.Mode, prefixes []string)
	StopTracking()
	// NoteRedirection records that invalidations are redirected to another client, so both must stay on this node.
	NoteRedirection()
}

// Family holds the handlers' dependencies.
type Family struct {
	Table *tracking.Table
	// Exists reports whether a client with the given ID is connected to this node.
	Exists func(id int64) bool
	// PrepareTarget prepares a client to receive redirected invalidations, and reports whether it exists.
	PrepareTarget func(id int64) bool
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("CLIENT TRACKING", f.tracking, commands.Plain)
	r.Add("CLIENT TRACKINGINFO", f.trackingInfo, commands.Plain)
	r.Add("CLIENT CACHING", clientCaching, commands.Plain)
	r.Add("CLIENT GETREDIR", clientGetRedir, commands.Plain)
}

var (
	errRedirectTwice = resp.NewError("ERR A client can only redirect to a single other client")
	errRedirectWhere = resp.NewError("ERR The client ID you want redirect to does not exist")
	errPrefixBcast   = resp.NewError("ERR PREFIX option requires BCAST mode to be enabled")
	errBcastSwitch   = resp.NewError("ERR You can't switch BCAST mode on/off before disabling tracking for " +
		"this client, and then re-enabling it with a different mode.")
	errBcastOpt  = resp.NewError("ERR OPTIN and OPTOUT are not compatible with BCAST")
	errBothOpts  = resp.NewError("ERR You can't specify both OPTIN mode and OPTOUT mode")
	errOptSwitch = resp.NewError("ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, " +
		"and then re-enabling it with a different mode.")
	errCachingOff = resp.NewError("ERR CLIENT CACHING can be called only when the client is in tracking mode " +
		"with OPTIN or OPTOUT mode enabled")
	errCachingYes = resp.NewError("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.")
	errCachingNo  = resp.NewError("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.")
)

// tracking implements CLIENT TRACKING ON|OFF [REDIRECT id] [PREFIX prefix ...] [BCAST] [OPTIN] [OPTOUT]
// [NOLOOP].
func (f *Family) tracking(c Client, args [][]byte) resp.Reply {
	mode, prefixes, refusal := f.parseTracking(args[3:])
	if refusal.IsError() {
		return refusal
	}
	switch {
	case syntax.Is(args[2], "OFF"):
		c.StopTracking()
		return resp.OK
	case !syntax.Is(args[2], "ON"):
		return syntax.ErrSyntax
	}
	if refusal := checkTracking(c.Tracker(), mode, prefixes); refusal.IsError() {
		return refusal
	}
	if f.PrepareTarget(mode.Redirect) {
		c.NoteRedirection()
	}
	c.StartTracking(mode, prefixes)
	return resp.OK
}

func (f *Family) parseTracking(args [][]byte) (mode tracking.Mode, prefixes []string, refusal resp.Reply) {
	for ; len(args) > 0; args = args[1:] {
		switch {
		case syntax.Is(args[0], "REDIRECT") && len(args) > 1:
			args = args[1:]
			if mode.Redirect != 0 {
				return mode, nil, errRedirectTwice
			}
			id, ok := fsm.ParseInt(args[0])
			if !ok {
				return mode, nil, syntax.ErrNotInteger
			}
			if !f.Exists(id) {
				return mode, nil, errRedirectWhere
			}
			mode.Redirect = id
		case syntax.Is(args[0], "BCAST"):
			mode.Broadcast = true
		case syntax.Is(args[0], "OPTIN"):
			mode.OptIn = true
		case syntax.Is(args[0], "OPTOUT"):
			mode.OptOut = true
		case syntax.Is(args[0], "NOLOOP"):
			mode.NoLoop = true
		case syntax.Is(args[0], "PREFIX") && len(args) > 1:
			args = args[1:]
			prefixes = append(prefixes, string(args[0]))
		default:
			return mode, nil, syntax.ErrSyntax
		}
	}
	return mode, prefixes, resp.Reply{}
}

// checkTracking rejects options that conflict with each other or with the client's current options.
func checkTracking(tracker *tracking.Tracker, mode tracking.Mode, prefixes []string) resp.Reply {
	old := tracker.Mode()
	switch {
	case !mode.Broadcast && len(prefixes) > 0:
		return errPrefixBcast
	case tracker.On() && old.Broadcast != mode.Broadcast:
		return errBcastSwitch
	case mode.Broadcast && (mode.OptIn || mode.OptOut):
		return errBcastOpt
	case mode.OptIn && mode.OptOut:
		return errBothOpts
	case mode.OptIn && old.OptOut, mode.OptOut && old.OptIn:
		return errOptSwitch
	}
	existing := tracker.Prefixes()
	for i, p := range prefixes {
		for _, other := range existing {
			if overlap(p, other) {
				return prefixRefusal(p, "an existing prefix", other)
			}
		}
		for _, other := range prefixes[i+1:] {
			if overlap(p, other) {
				return prefixRefusal(p, "another provided prefix", other)
			}
		}
	}
	return resp.Reply{}
}

func overlap(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

func prefixRefusal(p, what, other string) resp.Reply {
	return syntax.Errorf("Prefix '%s' overlaps with %s '%s'. Prefixes for a single client must not overlap.",
		p, what, other)
}

func clientCaching(c Client, args [][]byte) resp.Reply {
	mode := c.Tracker().Mode()
	switch {
	case !c.Tracker().On():
		return errCachingOff
	case syntax.Is(args[2], "YES") && !mode.OptIn:
		return errCachingYes
	case syntax.Is(args[2], "NO") && !mode.OptOut:
		return errCachingNo
	case !syntax.Is(args[2], "YES") && !syntax.Is(args[2], "NO"):
		return syntax.ErrSyntax
	}
	c.Tracker().Caching = true
	return resp.OK
}

func clientGetRedir(c Client, _ [][]byte) resp.Reply { return resp.NewInt(c.Tracker().Redirection()) }

func (f *Family) trackingInfo(c Client, _ [][]byte) resp.Reply {
	mode, flags := c.Tracker().Mode(), []string{"off"}
	if c.Tracker().On() {
		flags = []string{"on"}
	}
	add := func(on bool, name string) {
		if on {
			flags = append(flags, name)
		}
	}
	add(mode.Broadcast, "bcast")
	add(mode.OptIn, "optin")
	add(mode.OptIn && c.Tracker().Caching, "caching-yes")
	add(mode.OptOut, "optout")
	add(mode.OptOut && c.Tracker().Caching, "caching-no")
	add(mode.NoLoop, "noloop")
	letters, _ := f.Table.Flags(c.ID())
	add(strings.Contains(letters, "R"), "broken_redirect")
	return resp.NewMap([]resp.Reply{
		resp.NewBulkString("flags"), resp.NewSet(resp.BulkArray(flags).Elems),
		resp.NewBulkString("redirect"), resp.NewInt(c.Tracker().Redirection()),
		resp.NewBulkString("prefixes"), resp.BulkArray(c.Tracker().Prefixes()),
	})
}
