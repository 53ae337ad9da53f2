package clientlist

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/syntax"
)

var (
	errClientID = resp.NewError("ERR Invalid client ID")
	errKillID   = resp.NewError("ERR client-id should be greater than 0")
)

// clientTypes lists Redis's client types. No Redoubt client is of type MASTER.
var clientTypes = []string{"NORMAL", "PUBSUB", "REPLICA", "SLAVE", "MASTER"}

// Filter selects the clients that CLIENT LIST shows and CLIENT KILL ends.
type Filter struct {
	IDs      []int64 // the IDs as given; nil selects any
	tests    []func(c *Entry) bool
	skipSelf bool
}

// optionParser parses the value of an option, and returns the predicate that it stands for.
type optionParser func(users *acl.Users, name string, value []byte) (test func(c *Entry) bool, refusal resp.Reply)

// options lists the Redis and Valkey options that take one value. All but MAXAGE and IDLE accept the prefix NOT-.
var options = map[string]optionParser{
	"TYPE": func(_ *acl.Users, _ string, value []byte) (func(c *Entry) bool, resp.Reply) {
		if !slices.Contains(clientTypes, strings.ToUpper(string(value))) {
			return nil, syntax.Errorf("Unknown client type '%s'", value)
		}
		if syntax.Is(value, "SLAVE") {
			value = []byte("REPLICA")
		}
		return func(c *Entry) bool { return syntax.Is(value, c.clientType()) }, resp.Reply{}
	},
	"USER": func(users *acl.Users, _ string, value []byte) (func(c *Entry) bool, resp.Reply) {
		if users.Find(string(value)) == nil {
			return nil, syntax.Errorf("No such user '%s'", value)
		}
		return func(c *Entry) bool { return c.User == string(value) }, resp.Reply{}
	},
	"ADDR": byText(func(c *Entry) string { return c.Addr }),
	"IP": byText(func(c *Entry) string {
		host, _, _ := net.SplitHostPort(c.Addr)
		return host
	}),
	"LADDR":    byText(func(c *Entry) string { return c.LocalAddr }),
	"NAME":     byLabel(func(c *Entry) string { return c.Name }),
	"LIB-NAME": byLabel(func(c *Entry) string { return c.LibName }),
	"LIB-VER":  byLabel(func(c *Entry) string { return c.LibVersion }),
	"FLAGS": func(_ *acl.Users, name string, value []byte) (func(c *Entry) bool, resp.Reply) {
		if strings.Trim(string(value), knownFlags) != "" {
			return nil, syntax.Errorf("Unknown flags found in the %s filter: %s", filterName(name), value)
		}
		return func(c *Entry) bool {
			return !slices.ContainsFunc(value, func(flag byte) bool { return strings.IndexByte(c.Flags, flag) < 0 })
		}, resp.Reply{}
	},
	"DB": func(_ *acl.Users, name string, value []byte) (func(c *Entry) bool, resp.Reply) {
		db, ok := fsm.ParseInt(value)
		if !ok {
			return nil, syntax.Errorf("%s is not an integer or out of range", name)
		}
		if db < 0 || db >= fsm.Databases {
			return nil, syntax.Errorf("%s number should be between 0 and %d", name, fsm.Databases-1)
		}
		return func(c *Entry) bool { return int64(c.DB) == db }, resp.Reply{}
	},
	"CAPA": func(_ *acl.Users, name string, value []byte) (func(c *Entry) bool, resp.Reply) {
		if strings.Trim(string(value), "r") != "" {
			return nil, syntax.Errorf("Unknown capa found in the %s filter: %s", filterName(name), value)
		}
		return func(c *Entry) bool { return len(value) == 0 || c.CapaRedirect }, resp.Reply{}
	},
	"MAXAGE": bySeconds(func(c *Entry) time.Duration { return c.Age }),
	"IDLE":   bySeconds(func(c *Entry) time.Duration { return c.Idle }),
}

// knownFlags are the flags that Valkey knows.
const knownFlags = "bcdeirtuxABEIMNOPRSTU"

// filterName returns the name by which the errors of Valkey refer to a filter.
func filterName(option string) string {
	if strings.HasPrefix(option, "NOT-") {
		return option
	}
	return "provided"
}

func byText(of func(c *Entry) string) optionParser {
	return func(_ *acl.Users, _ string, value []byte) (func(c *Entry) bool, resp.Reply) {
		return func(c *Entry) bool { return of(c) == string(value) }, resp.Reply{}
	}
}

// byLabel is like byText for an optional client label. A client without the label never matches.
func byLabel(of func(c *Entry) string) optionParser {
	return byText(func(c *Entry) string { return cmp.Or(of(c), "\n") }) // no label can contain a line break
}

func bySeconds(of func(c *Entry) time.Duration) optionParser {
	return func(_ *acl.Users, name string, value []byte) (func(c *Entry) bool, resp.Reply) {
		minimum, ok := fsm.ParseInt(value)
		switch {
		case !ok:
			return nil, syntax.Errorf("%s is not an integer or out of range", strings.ToLower(name))
		case minimum <= 0:
			return nil, syntax.Errorf("%s should be greater than 0", strings.ToLower(name))
		}
		return func(c *Entry) bool { return int64(of(c)/time.Second) >= minimum }, resp.Reply{}
	}
}

// ParseFilter parses the options of CLIENT LIST if list is set, and otherwise those of CLIENT KILL.
func ParseFilter(users *acl.Users, args [][]byte, list bool) (f Filter, refusal resp.Reply) {
	f.skipSelf = !list
	tests := map[string]func(*Entry) bool{} // by option; if an option is repeated, the last one counts
	for len(args) > 1 {
		name := strings.ToUpper(string(args[0]))
		value := args[1]
		option, negated := strings.CutPrefix(name, "NOT-")
		if option == "ID" {
			ids, rest, refusal := parseIDs(args[1:], list)
			if refusal.IsError() {
				return f, refusal
			}
			args = rest
			if negated {
				tests[name] = func(c *Entry) bool { return !slices.Contains(ids, c.ID) }
			} else {
				f.IDs = append(f.IDs, ids...)
			}
			continue
		}
		args = args[2:]
		switch {
		case name == "SKIPME" && (syntax.Is(value, "YES") || syntax.Is(value, "NO")):
			f.skipSelf = syntax.Is(value, "YES")
		case options[option] == nil || negated && (option == "MAXAGE" || option == "IDLE"):
			return f, syntax.ErrSyntax
		default:
			test, refusal := options[option](users, name, value)
			if refusal.IsError() {
				return f, refusal
			}
			tests[name] = func(c *Entry) bool { return test(c) != negated }
		}
	}
	if len(args) == 1 {
		return f, syntax.ErrSyntax
	}
	f.tests = slices.Collect(maps.Values(tests))
	return f, resp.Reply{}
}

// parseIDs parses IDs up to the next option. As in Redis, CLIENT LIST accepts any integer as an ID.
func parseIDs(args [][]byte, list bool) (ids []int64, rest [][]byte, refusal resp.Reply) {
	for ; len(args) > 0; args = args[1:] {
		id, ok := fsm.ParseInt(args[0])
		switch {
		case ok && (list || id > 0):
			ids = append(ids, id)
		case !ok && len(ids) > 0 && (!list || isOption(args[0])):
			return ids, args, refusal
		case list:
			return nil, nil, errClientID
		default:
			return nil, nil, errKillID
		}
	}
	return ids, nil, refusal
}

func isOption(word []byte) bool {
	option := strings.TrimPrefix(strings.ToUpper(string(word)), "NOT-")
	return option == "ID" || option == "SKIPME" || options[option] != nil
}

// MatchesID reports whether the client with the given ID can match the filter. self is the caller's ID.
func (f *Filter) MatchesID(id, self int64) bool {
	return (!f.skipSelf || id != self) && (f.IDs == nil || slices.Contains(f.IDs, id))
}

// Matches reports whether the filter selects a client that has passed MatchesID.
func (f *Filter) Matches(c *Entry) bool {
	return !slices.ContainsFunc(f.tests, func(test func(*Entry) bool) bool { return !test(c) })
}
