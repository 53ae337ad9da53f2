package redisconf

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
)

// user is a Redis ACL user and the line that defines it.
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
	table, _ := command.NewTable() // only custom commands can be wrong
	denied := deniedCommands(table, c.all("rename-command"))
	if c.dropIn && denied != nil { // it would write these rules into the ACL file of Redis
		denied = append(denied, "-acl|save")
	}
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
	definesDefault := slices.ContainsFunc(users, func(u user) bool { return u.name == acl.DefaultName })
	if !definesDefault {
		login := "nopass"
		if password != nil {
			login = ">" + password.Value()
			password.setVerdict(Same, inACLFile(acl.DefaultName), "")
		}
		from := &line{} // it is listed as an addition
		c.lines = append(c.lines, from)
		users = append(users, user{from, acl.DefaultName, []string{"on", login, "~*", "&*", "+@all"}})
	}
	for _, u := range users {
		c.addUser(table, u, denied)
	}
	if password != nil && definesDefault {
		c.judgeReplaced(table, password)
	}
	if l := c.last["acl-pubsub-default"]; l != nil {
		l.setVerdict(Same, "rules in the ACL file", "users that are made later begin without channels")
	}
	if !c.dropIn { // drop-in mode keeps the users in memory, so they cannot go missing
		c.settings = append(c.settings, fallbackComment)
		c.same("requirepass "+rand.Text(), "random: "+whyFallback)
	}
}

// judgeReplaced gives a verdict on a requirepass beside rules for the default user. CONFIG REWRITE writes both.
func (c *converter) judgeReplaced(table *command.Table, password *line) {
	users, _ := table.LoadUsers("", []byte(c.Users)) // addUser has checked them
	isInEffect := slices.ContainsFunc(users, func(u *acl.User) bool {
		return u.Name == acl.DefaultName && !u.NoPass() && u.Accepts(acl.HashPassword([]byte(password.Value())))
	})
	switch {
	case isInEffect:
		password.notNeeded("the user default has the same password")
	case c.dropIn: // whoever changes a leaked password has to notice
		password.noEquivalent("this password is NOT in effect: the rules of the user default replace it, as in Redis")
	default:
		password.notNeeded("the rules of the user default replace it, as in Redis")
	}
}

const (
	whyFallback     = "it keeps everybody out if the ACL file is missing at the first start"
	fallbackComment = "# The users have their passwords in the ACL file. This one is random: " + whyFallback + "."
)

var fallbackLines = regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(fallbackComment) +
	`\r?\nrequirepass ([A-Z2-7]{26})\r?$`)

// FallbackPassword returns the random password in a settings file that Convert has made, or "" if there is none.
func FallbackPassword(file []byte) string {
	if found := fallbackLines.FindSubmatch(file); found != nil {
		return string(found[1])
	}
	return ""
}

func inACLFile(name string) string { return fmt.Sprintf("user %.50s in the ACL file", name) }

// definedUsers returns the users defined by "user" lines or by the ACL file.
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
	l.setVerdict(Same, "aclfile, with a copy", "")
	for i, text := range strings.Split(string(text), "\n") {
		switch words := strings.Fields(text); {
		case len(words) == 0 || words[0][0] == '#':
		case len(words) < 2 || words[0] != "user":
			l.blocks(fmt.Sprintf("its line %d does not define a user", i+1))
		default:
			users = append(users, user{l, words[1], words[2:]})
		}
	}
	return users
}

// deniedCommands returns ACL rules that deny the commands which the original file renames. The rules also keep users
// from granting those commands to themselves.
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
			ours := strings.Join(append([]string{rule}, likeRaft[rule]...), " ")
			l.setVerdict(Same, ours+" for all users in the ACL file",
				"and -acl|setuser: change that file, then ACL LOAD")
			var lost []string
			if l.Words[1] != "" {
				lost = append(lost, "commands have one name: "+ours+" in the ACL file takes this one from all users")
			}
			if tool := neededBy[rule]; tool != "" {
				lost = append(lost,
					fmt.Sprintf(`with %s for all users, "redoubt %s" fails until the ACL file allows one user more`,
						ours, tool))
			}
			if lost != nil {
				l.noEquivalent(strings.Join(lost, "; "))
			}
		}
	}
	if rules != nil {
		rules = append(rules, "-acl|setuser")
	}
	return rules
}

// RAFT subcommands that expose the whole data set (as joining does), and those that stop nodes or change their roles.
var (
	raftCopies = strings.Fields("-raft|backup -raft|log -raft|add -raft|join -raft|replace")
	raftStops  = strings.Fields("-raft|remove -raft|replace")
	raftRoles  = strings.Fields(
		"-raft|add -raft|join -raft|remove -raft|replace -raft|promote -raft|demote -raft|transfer")
)

// likeRaft maps a rule that denies a Redis command to the rules that deny equally powerful RAFT subcommands.
var likeRaft = map[string][]string{
	"-sync": raftCopies, "-psync": raftCopies, "-shutdown": raftStops,
	"-replicaof": raftRoles, "-slaveof": raftRoles, "-cluster": raftRoles, "-failover": raftRoles,
}

// neededBy maps a deny rule to the redoubt subcommands that fail if it applies to every user.
var neededBy = map[string]string{"-sync": "backup", "-psync": "backup", "-ping": "health", "-raft": "status"}

// addUser adds the line of a user to the ACL file.
func (c *converter) addUser(table *command.Table, u user, denied []string) {
	if why := firstFault(table, u.rules); why != "" {
		u.from.blocks(fmt.Sprintf("user %.50q: %s", u.name, why))
		return
	}
	var words [][]byte
	for _, rule := range u.rules {
		words = append(words, []byte(rule))
	}
	var hashed []string
	for _, rule := range acl.HashPasswords(words) {
		hashed = append(hashed, string(rule))
	}
	merged, _ := acl.MergeSelectors(hashed) // firstFault has checked the parentheses
	var channels, own, selectors []string
	if strings.EqualFold(c.value("acl-pubsub-default", ""), "allchannels") && !slices.Contains(u.rules, "&*") {
		channels = []string{"allchannels"}
	}
	for _, rule := range merged {
		switch inner, isSelector := strings.CutPrefix(rule, "("); {
		case isSelector:
			rules := strings.Fields(strings.TrimSuffix(inner, ")"))
			selectors = append(selectors,
				"("+strings.Join(ownRules(table, slices.Concat(channels, rules, denied)), " ")+")")
		case strings.EqualFold(rule, "reset"), strings.EqualFold(rule, "clearselectors"):
			own = append(own, rule)
			selectors = nil
		default:
			own = append(own, rule)
		}
	}
	text := strings.Join(slices.Concat([]string{"user", u.name}, ownRules(table, slices.Concat(channels, own, denied)),
		selectors), " ")
	if _, err := table.LoadUsers("", []byte(c.Users+text)); err != nil || !acl.ValidName(u.name) {
		u.from.blocks(fmt.Sprintf(
			"user %.50q: it is there twice, its name is not valid, or its rules contradict each other", u.name))
		return
	}
	c.Users += text + "\n"
	remark := ""
	if unknown := slices.DeleteFunc(own,
		func(rule string) bool { return !isUnknownCommand(table, rule) }); len(unknown) > 0 {
		remark = "without the rules for commands that are not known here: " + strings.Join(unknown, " ")
	}
	u.from.setVerdict(Same, inACLFile(u.name), remark)
}

// firstFault describes the first rule that cannot be converted, or returns "".
func firstFault(table *command.Table, rules []string) string {
	merged, err := acl.MergeSelectors(rules)
	if err != nil {
		return "a parenthesis is not closed"
	}
	hasLogin := slices.ContainsFunc(merged, func(rule string) bool {
		return isPassword(rule) || strings.EqualFold(rule, "nopass")
	})
	for i, rule := range merged {
		why := ruleError(table, rule)
		if why == "" {
			continue
		}
		// A word may be a password that lacks its > or its quotes. Only its position is safe to show then.
		isPermission := strings.IndexAny(rule, "+-~%&(") == 0 && !strings.ContainsAny(rule, "><#!")
		if !isPermission && (!hasLogin || isPassword(rule) || rule[0] == '(' || i > 0 && isPassword(merged[i-1])) {
			return fmt.Sprintf("rule %d, which is not shown because it may be a password, %s", i+1, why)
		}
		return fmt.Sprintf("rule %d, %.80q, %s", i+1, rule, why)
	}
	return ""
}

func isPassword(rule string) bool { return strings.IndexAny(rule, "><#!") == 0 }

// ruleError describes what is wrong with one rule or selector by itself, or returns "".
func ruleError(table *command.Table, rule string) string {
	text := strings.Join(ownRules(table, []string{rule}), " ")
	switch inner, isSelector := strings.CutPrefix(rule, "("); {
	case strings.IndexAny(rule, "><!") == 0: // any text is a password, and a removal depends on the rules before it
		return ""
	case isSelector:
		text = "(" + strings.Join(ownRules(table, strings.Fields(strings.TrimSuffix(inner, ")"))), " ") + ")"
	case strings.ContainsAny(rule, " \r\n"):
		return "has a space or a line break"
	}
	if _, err := table.LoadUsers("", []byte("user any "+text)); err != nil {
		return "is not a valid rule here"
	}
	return ""
}

// ownRules drops the rules for commands that Redoubt does not have, and adds those of likeRaft.
func ownRules(table *command.Table, rules []string) (own []string) {
	var raft []string
	for _, rule := range rules {
		raft = append(raft, likeRaft[strings.ToLower(rule)]...)
		if rule != "" && !isUnknownCommand(table, rule) {
			own = append(own, rule)
		}
	}
	slices.Sort(raft)
	return append(own, slices.Compact(raft)...)
}

// isUnknownCommand reports whether a rule allows or denies a command or a category that Redoubt does not have.
func isUnknownCommand(table *command.Table, rule string) bool {
	return strings.IndexAny(rule, "+-") == 0 && table.NamesUnknown(strings.Fields(rule)...)
}
