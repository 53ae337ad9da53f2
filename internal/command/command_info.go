package command

import (
	"bytes"
	"slices"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/resp"
)

var commandCommands = []Spec{
	{
		Name:          "COMMAND",
		Arity:         -1,
		Flags:         Loading | Stale,
		Category:      CategoryServer,
		ACLCategories: ACLConnection,
		Since:         "2.8.13",
		Complexity:    "O(N), N commands",
		Tips:          tipsUnordered,
		Summary:       "Describes the commands.",
		Help: []string{
			"(no subcommand)", "    Describes all commands.",
			"COUNT", "    Returns the number of commands.",
			"DOCS [<command> ...]", "    Returns the documentation of these commands, or of all.",
			"GETKEYS <command> [<arg> ...]", "    Returns the keys of a call.",
			"GETKEYSANDFLAGS <command> [<arg> ...]", "    The same, with what is done to them.",
			"INFO [<command> ...]", "    Describes these commands, or all.",
			"LIST [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <glob>)]",
			"    Lists the names of the commands.",
		},
		Sub: []Spec{
			commandSpec("COUNT", 2, "2.8.13", nil, "Returns the number of commands."),
			commandSpec("DOCS", -2, "7.0.0", tipsUnordered, "Returns documentation of commands.").withSyntax(
				"[command-name...]"),
			commandSpec("GETKEYS", -3, "2.8.13", nil, "Returns the keys of a call.").withSyntax("command [arg...]"),
			commandSpec("GETKEYSANDFLAGS", -3, "7.0.0", nil,
				"Returns the keys of a call, and what is done to them.").withSyntax("command [arg...]"),
			commandSpec("HELP", 2, "5.0.0", nil, "Lists the subcommands."),
			commandSpec("INFO", -2, "2.8.13", tipsUnordered, "Describes commands.").withSyntax("[command-name...]"),
			commandSpec("LIST", -2, "7.0.0", tipsUnordered, "Lists the names of commands.").
				withSyntax("[FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern)]"),
		},
	},
}

var tipsUnordered = []string{"nondeterministic_output_order"}

func commandSpec(name string, arity int, since string, tips []string, summary string) Spec {
	s := Spec{
		Name:          "COMMAND " + name,
		Arity:         arity,
		Flags:         Loading | Stale,
		Category:      CategoryServer,
		ACLCategories: ACLConnection,
		Since:         since,
		Complexity:    "O(N), N commands",
		Tips:          tips,
		Summary:       summary,
	}
	if name == "DOCS" {
		s.Differs = "The summaries differ."
	}
	return s
}

// HelpReply returns the reply of the HELP subcommand.
func (s *Spec) HelpReply() resp.Reply {
	if s.Category == CategoryJSON { // Redis has no heading here, and one line for each subcommand
		return resp.BulkArray(s.Help)
	}
	heading := s.Name + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
	return resp.ArrayFrom(slices.Concat([]string{heading}, s.Help, []string{"HELP", "    Prints this help."}),
		resp.NewSimple)
}

// CommandReply executes COMMAND and its subcommands. The call must have passed Resolve.
func (t *versionTable) CommandReply(args [][]byte) resp.Reply {
	if len(args) == 1 {
		return t.infoAll()
	}
	rest := args[2:]
	switch string(bytes.ToUpper(args[1])) {
	case "COUNT":
		return resp.NewInt(int64(len(t.public)))
	case "DOCS":
		return t.docs(rest)
	case "GETKEYS":
		return t.getKeys(rest, false)
	case "GETKEYSANDFLAGS":
		return t.getKeys(rest, true)
	case "INFO":
		return t.info(rest)
	case "LIST":
		return t.list(rest)
	}
	return t.Lookup(args[0]).HelpReply()
}

// Named finds a command by its name in COMMAND LIST, such as "object|freq", ignoring case. It returns nil if there is
// none.
func (t *versionTable) Named(name []byte) *Spec {
	name, subName, isSub := bytes.Cut(name, []byte("|"))
	spec := t.Lookup(name)
	switch {
	case spec == nil || spec.Flags&Internal != 0:
		return nil
	case isSub:
		return spec.sub(subName)
	}
	return spec
}

func (t *versionTable) info(wanted [][]byte) resp.Reply {
	if len(wanted) == 0 {
		return t.infoAll()
	}
	return resp.ArrayFrom(wanted, func(name []byte) resp.Reply {
		if spec := t.Named(name); spec != nil {
			return spec.InfoReply()
		}
		return resp.Nil
	})
}

func (t *versionTable) infoAll() resp.Reply {
	return resp.ArrayFrom(t.public, (*Spec).InfoReply)
}

// InfoReply returns the command's element in the reply of COMMAND INFO.
func (s *Spec) InfoReply() resp.Reply {
	legacy, _ := s.Keys.legacyRange()
	keys := resp.ArrayFrom(s.Keys, KeySpec.reply).Elems
	subs := resp.NewSet(nil)
	if s.Sub != nil {
		subs = resp.ArrayFrom(pointers(s.Sub), (*Spec).InfoReply)
	}
	categories := s.aclCategories().Names()
	for i, name := range categories {
		categories[i] = "@" + name
	}
	tips := resp.BulkArray(s.Tips).Elems
	return resp.ArrayOf(resp.NewBulkString(s.fullName), resp.NewInt(int64(s.Arity)),
		simpleSet(s.Flags.Names()), resp.NewInt(legacy[0]), resp.NewInt(legacy[1]), resp.NewInt(legacy[2]),
		simpleSet(categories), resp.NewSet(tips), resp.NewSet(keys), subs)
}

func simpleSet(names []string) resp.Reply {
	return resp.NewSet(resp.ArrayFrom(names, resp.NewSimple).Elems)
}

// field returns a key and a value of a map reply.
func field(name string, value resp.Reply) []resp.Reply {
	return []resp.Reply{resp.NewBulkString(name), value}
}

func fields(all ...[]resp.Reply) resp.Reply { return resp.NewMap(slices.Concat(all...)) }

func (k KeySpec) reply() resp.Reply {
	var notes []resp.Reply
	if k.Notes != "" {
		notes = field("notes", resp.NewBulkString(k.Notes))
	}
	return fields(notes, field("flags", simpleSet(k.Flags.Names())),
		field("begin_search", k.search()), field("find_keys", k.find()))
}

// search returns the begin_search part of a COMMAND INFO key specification.
func (k KeySpec) search() resp.Reply {
	switch {
	case k.Unknown:
		return specReply("unknown")
	case k.Keyword != "":
		return specReply("keyword", field("keyword", resp.NewBulkString(k.Keyword)),
			field("startfrom", resp.NewInt(int64(k.First))))
	case k.KeyNum > 0:
		return specReply("index", field("index", resp.NewInt(int64(k.KeyNum))))
	}
	return specReply("index", field("index", resp.NewInt(int64(k.First))))
}

// find returns the find_keys part of a COMMAND INFO key specification.
func (k KeySpec) find() resp.Reply {
	switch {
	case k.Unknown:
		return specReply("unknown")
	case k.KeyNum > 0:
		return specReply("keynum", field("keynumidx", resp.NewInt(0)),
			field("firstkey", resp.NewInt(int64(k.First-k.KeyNum))), field("keystep", resp.NewInt(int64(k.Step))))
	}
	return specReply("range", field("lastkey", resp.NewInt(int64(k.Last))),
		field("keystep", resp.NewInt(int64(k.Step))), field("limit", resp.NewInt(int64(k.Limit))))
}

func specReply(kind string, spec ...[]resp.Reply) resp.Reply {
	return fields(field("type", resp.NewBulkString(kind)), field("spec", fields(spec...)))
}

func (t *versionTable) docs(wanted [][]byte) resp.Reply {
	elems := []resp.Reply{}
	add := func(spec *Spec) {
		elems = append(elems, resp.NewBulkString(spec.fullName),
			spec.DocsReply(t.versions.cluster >= gate.ArgumentDocs))
	}
	for _, name := range wanted {
		if spec := t.Named(name); spec != nil {
			add(spec)
		}
	}
	if len(wanted) == 0 {
		for _, spec := range t.public {
			add(spec)
		}
	}
	return resp.NewMap(elems)
}

// DocsReply returns the command's value in the reply of COMMAND DOCS, with its arguments or without.
func (s *Spec) DocsReply(withArguments bool) resp.Reply {
	var all [][]resp.Reply
	for _, f := range []struct{ name, value string }{
		{"summary", s.Summary}, {"since", s.Since}, {"group", string(s.Category)}, {"complexity", s.Complexity},
	} {
		if f.value != "" { // custom commands may lack some
			all = append(all, field(f.name, resp.NewBulkString(f.value)))
		}
	}
	if s.DeprecatedSince != "" {
		all = append(all, field("doc_flags", simpleSet([]string{"deprecated"})),
			field("deprecated_since", resp.NewBulkString(s.DeprecatedSince)),
			field("replaced_by", resp.NewBulkString(s.ReplacedBy)))
	}
	if args, _ := s.Arguments(); withArguments && len(args) > 0 {
		all = append(all, field("arguments", resp.ArrayFrom(args, Argument.reply)))
	}
	if s.Sub != nil {
		var subs []resp.Reply
		for i := range s.Sub {
			subs = append(subs, field(s.Sub[i].fullName, s.Sub[i].DocsReply(withArguments))...)
		}
		all = append(all, field("subcommands", resp.NewMap(subs)))
	}
	return fields(all...)
}

// list executes COMMAND LIST [FILTERBY type value].
func (t *versionTable) list(args [][]byte) resp.Reply {
	accept := func(*Spec) bool { return true }
	if len(args) > 0 {
		if len(args) != 3 || !isOption(args[0], "FILTERBY") {
			return errSyntax
		}
		accept = t.listFilter(args[1], args[2])
		if accept == nil {
			return errSyntax
		}
	}
	accepted := []string{}
	for _, spec := range t.public {
		if accept(spec) {
			accepted = append(accepted, spec.fullName)
		}
		for i := range spec.Sub {
			if accept(&spec.Sub[i]) {
				accepted = append(accepted, spec.Sub[i].fullName)
			}
		}
	}
	return resp.BulkArray(accepted)
}

// listFilter returns the function for a filter, or nil if there is no such filter.
func (t *versionTable) listFilter(kind, value []byte) func(*Spec) bool {
	switch {
	case isOption(kind, "MODULE"):
		return func(s *Spec) bool { return !s.custom && slices.Contains(Modules, Module{string(value), s.Category}) }
	case isOption(kind, "ACLCAT"):
		wanted := ACLCategories(t.users.rules.Category(string(cString(value))))
		return func(s *Spec) bool { return s.aclCategories()&wanted != 0 }
	case isOption(kind, "PATTERN"):
		return func(s *Spec) bool { return glob.Match(value, []byte(s.fullName), true) }
	}
	return nil
}

func (t *versionTable) getKeys(call [][]byte, withFlags bool) resp.Reply {
	spec := t.Find(call)
	switch {
	case spec == nil || spec.Flags&Internal != 0:
		return errGetKeysCommand
	case !slices.ContainsFunc(spec.Keys, func(k KeySpec) bool { return k.Flags&NotKey == 0 }):
		return errGetKeysNone
	case !spec.arityFits(len(call)):
		return errGetKeysArity
	}
	keys := spec.CallKeys(call)
	if len(keys) == 0 && spec.Flags&NoMandatoryKeys == 0 {
		return errGetKeysArgs
	}
	replies := make([]resp.Reply, len(keys))
	for i, key := range keys {
		replies[i] = resp.NewBulk(call[key.Index])
		if withFlags {
			replies[i] = resp.ArrayOf(replies[i], simpleSet(key.Flags.Names()))
		}
	}
	return resp.NewArray(replies)
}

// helpSpec returns the subcommand HELP of a container.
func helpSpec(container string, category Category, since string) Spec {
	return Spec{
		Name:       container + " HELP",
		Arity:      2,
		Flags:      Loading | Stale,
		Category:   category,
		Since:      since,
		Complexity: "O(1)",
		Summary:    "Lists the subcommands.",
	}
}
