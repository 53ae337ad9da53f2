package redisconf

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"redoubt/internal/redis/words"
)

// Server is the translation of a redis-server command line. Nobody reviews it before the node starts, so the checks are
// stricter than in Convert; see refuseUnsafe.
type Server struct {
	Conversion
	Host        Host
	Persistence Persistence
	ACLFile     string // Redis's ACL file; may be empty

	userLines []line // the lines that define users, without verdicts
}

// ConvertArgs translates the arguments of redis-server: a file, options, and "-" for lines on standard input. The error
// lists all lines with which the node must not start.
func ConvertArgs(args []string, stdin io.Reader) (*Server, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}
	c := &converter{dir: dir, dropIn: true}
	if err := c.readArgs(args, stdin); err != nil {
		return nil, err
	}
	s := &Server{}
	for _, l := range c.lines {
		if definesUsers[l.key] {
			s.userLines = append(s.userLines, *l)
		}
	}
	c.convert()
	s.Persistence = c.persistence()
	s.Conversion = c.Conversion
	s.Host = c.onHost
	s.ACLFile = c.path(c.value("aclfile", ""))
	return s, c.refusals()
}

var definesUsers = setOf("acl-pubsub-default aclfile rename-command requirepass user")

// Settings returns the contents of a settings file. It refers to Redis's own ACL file, which only ReloadUsers can read.
func (s *Server) Settings() string {
	return strings.Join(s.settings, "\n") + "\n" + setting("aclfile", s.ACLFile)
}

// ReloadUsers returns Users for the present content of Redis's ACL file.
func (s *Server) ReloadUsers() (string, error) {
	c := &converter{dir: s.Persistence.Dir, dropIn: true}
	for _, l := range s.userLines {
		c.lines = append(c.lines, &l)
	}
	c.convert()
	return c.Users, c.refusals()
}

func (c *converter) refusals() error {
	var reasons []string
	for _, f := range c.Findings {
		if f.Verdict == Blocks {
			reasons = append(reasons, fmt.Sprintf("%s, %s: %s", f.Place, f.Setting, f.Remark))
		}
	}
	if reasons == nil {
		return nil
	}
	return errors.New("the configuration is refused: " + strings.Join(reasons, "; "))
}

// readArgs reads the file, standard input and the options, in this order.
func (c *converter) readArgs(args []string, stdin io.Reader) error {
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		if err := c.read(args[0]); err != nil {
			return err
		}
		args = args[1:]
	}
	options := args
	switch last := len(args) - 1; {
	case last < 0:
	case args[0] == "-":
		options = args[1:]
	case args[last] == "-":
		options = args[:last]
	}
	if len(options) < len(args) {
		text, err := io.ReadAll(stdin)
		if err != nil {
			return err
		}
		c.onHost.Input = text
		if err := c.parse("standard input", "input line ", text); err != nil {
			return err
		}
	}
	return c.parse("the command line", "option ", []byte(strings.Join(optionLines(options), "\n")))
}

// optionLines turns options into lines by the rules of Redis. An argument may hold both a name and its value. The
// argument after a bare name is a value even if it begins with two dashes, except that --save needs none.
func optionLines(args []string) (lines []string) {
	needsValue := false
	for _, arg := range args {
		option, isOption := strings.CutPrefix(arg, "--")
		switch {
		case isOption && !needsValue:
			lines = append(lines, option)
			needsValue = !strings.ContainsAny(option, " \t=") &&
				!slices.Contains([]string{"save", "sentinel"}, strings.ToLower(option))
		case lines == nil:
			lines = append(lines, words.Quote(arg)) // it is refused for lacking a name
		default:
			lines[len(lines)-1] += " " + words.Quote(arg)
			needsValue = false
		}
	}
	return lines
}
