package redisconf

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"redoubt/internal/acl"
	"redoubt/internal/command"
)

// user is a user of Redis, with the line that it comes from.
type user struct {
	from  *line
	name  string
	rules []string
}

func (c *converter) all(name string) (lines []*line) {
	for _, l := range c.lines {
		if l.key == name && l.Verdict == 0 {
			lines = append(lines, l)
		}
	}
	return lines
}

func (c *converter) hasUsers() bool { return c.value("aclfile", "") != "" || c.all("user") != nil }

// users translates who may log in and what they may do. Users and renamed commands become an ACL file.
func (c *converter) users() {
	table, _ := command.NewTable() // only commands of programs can be wrong
	denied := deniedCommands(table, c.all("rename-command"))
	password := c.last["requirepass"]
	if password != nil && password.Value() == "" {
		password.notNeeded("it asks for no password")
		password = nil
	}
	if !c.hasUsers() && denied == nil {
		if password != nil {
			c.same(setting("requirepass", password.Value()), "", password)
		}
		return
	}
	users := c.definedUsers()
	if !slices.ContainsFunc(users, func(u user) bool { return u.name == acl.DefaultName }) {
		login := "nopass"
		if password != nil {
			login = ">" + password.Value()
			password.judge(Same, inACLFile(acl.DefaultName), "")
		}
		from := &line{} // it is listed as an addition
		c.lines = append(c.lines, from)
		users = append(users, user{from, acl.DefaultName, []string{"on", login, "~*", "&*", "+@all"}})
	} else if password != nil {
		password.notNeeded("the rules of the user default replace it, as in Redis")
	}
	for _, u := range users {
		c.addUser(table, u, denied)
	}
	if l := c.last["acl-pubsub-default"]; l != nil {
		l.judge(Same, "rules in the ACL file", "users that are made later begin without channels")
	}
	const why = "it keeps everybody out if the ACL file is missing at the first start"
	c.settings = append(c.settings, "# The users have their passwords in the ACL file. This one is random: "+why+".")
	c.same("requirepass "+rand.Text(), "random: "+why)
}

func inACLFile(name string) string { return fmt.Sprintf("user %.50s in the ACL file", name) }

// definedUsers returns the users of the lines, or of the ACL file.
func (c *converter) definedUsers() (users []user) {
	for _, l := range c.all("user") {
		if len(l.Words) == 0 {
			l.blocks("a name is expected")
			continue
		}
		users = append(users, user{l, l.Words[0], l.Words[1:]})
	}
	l := c.last["aclfile"]
	if l == nil || l.Value() == "" {
		return users
	}
	text, err := os.ReadFile(c.path(l.Value()))
	if err == nil && users != nil {
		err = errors.New("users are either in this file or in the ACL file")
	}
	if err != nil {
		l.blocks(err.Error())
		return users
	}
	c.Sources = append(c.Sources, c.path(l.Value()))
	l.judge(Same, "aclfile, with a copy", "")
	for i, text := range strings.Split(string(text), "\n") {
		switch words := strings.Fields(text); {
		case len(words) == 0 || words[0][0] == '#':
		case len(words) < 2 || words[0] != "user":
			l.blocks(fmt.Sprintf("its line %d is no user", i+1))
		default:
			users = append(users, user{l, words[1], words[2:]})
		}
	}
	return users
}

// deniedCommands returns rules against the commands that Redis has renamed. Nobody may give them back to themselves.
func deniedCommands(table *command.Table, renames []*line) (rules []string) {
	for _, l := range renames {
		switch {
		case len(l.Words) != 2:
			l.blocks("two names are expected")
		case strings.EqualFold(l.Words[0], l.Words[1]), table.Lookup([]byte(l.Words[0])) == nil:
			l.notNeeded("it takes away no command that exists here")
		default:
			rule := "-" + strings.ToLower(l.Words[0])
			rules = append(rules, rule)
			l.judge(Same, rule+" for all users in the ACL file", "and -acl|setuser: change that file, then ACL LOAD")
			if l.Words[1] != "" {
				l.noEquivalent("commands have one name: " + rule + " in the ACL file takes this one from all users")
			}
		}
	}
	if rules != nil {
		rules = append(rules, "-acl|setuser")
	}
	return rules
}

// likeRaft has rules against commands that copy all data or change which server does what. RAFT does both.
var likeRaft = setOf("-sync -psync -replicaof -slaveof -cluster -failover -shutdown")

// addUser adds the line of a user to the ACL file.
func (c *converter) addUser(table *command.Table, u user, denied []string) {
	var words [][]byte
	for _, rule := range u.rules {
		words = append(words, []byte(rule))
	}
	var hashed []string
	for _, rule := range acl.HashPasswords(words) {
		hashed = append(hashed, string(rule))
	}
	merged, err := acl.MergeSelectors(hashed)
	if err != nil {
		u.from.blocks("a parenthesis is not closed")
		return
	}
	var channels, own, selectors []string
	if strings.EqualFold(c.value("acl-pubsub-default", ""), "allchannels") && !slices.Contains(u.rules, "&*") {
		channels = []string{"allchannels"}
	}
	for _, rule := range merged {
		switch inner, isSelector := strings.CutPrefix(rule, "("); {
		case isSelector:
			rules := strings.Fields(strings.TrimSuffix(inner, ")"))
			selectors = append(selectors, "("+strings.Join(ownRules(table, slices.Concat(channels, rules, denied)), " ")+")")
		case strings.EqualFold(rule, "reset"), strings.EqualFold(rule, "clearselectors"):
			own, selectors = append(own, rule), nil
		default:
			own = append(own, rule)
		}
	}
	text := strings.Join(slices.Concat([]string{"user", u.name}, ownRules(table, slices.Concat(channels, own, denied)), selectors), " ")
	_, err = table.LoadUsers("", []byte(c.Users+text))
	if err != nil || !acl.ValidName(u.name) || strings.ContainsAny(text, "\r\n") ||
		slices.ContainsFunc(own, func(rule string) bool { return strings.Contains(rule, " ") }) {
		u.from.blocks(fmt.Sprintf("the user %.50q is there twice, or has a rule that is not known here", u.name))
		return
	}
	c.Users += text + "\n"
	u.from.judge(Same, inACLFile(u.name), "")
}

// ownRules returns rules without those about commands that do not exist here, and takes RAFT away with commands like it.
func ownRules(table *command.Table, rules []string) []string {
	if slices.ContainsFunc(rules, func(rule string) bool { return likeRaft[strings.ToLower(rule)] }) {
		rules = append(rules, "-raft")
	}
	return slices.DeleteFunc(rules, func(rule string) bool {
		if !strings.HasPrefix(rule, "+") && !strings.HasPrefix(rule, "-") {
			return rule == "" || strings.EqualFold(rule, "alldbs") // of Valkey
		}
		_, err := table.LoadUsers("", []byte("user any "+rule))
		return err != nil && strings.Contains(err.Error(), acl.ErrUnknown.Error())
	})
}
