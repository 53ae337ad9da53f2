package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"redoubt/internal/settings"
)

// commandDoc describes a command for the manual page and for completion.
type commandDoc struct {
	Name     string       // with its parents: "backup verify"; "" for the program
	Help     string       // a sentence
	Commands []*kong.Node // subcommands
	Flags    []*kong.Flag // the flags that the command uses
}

// commandDocs returns the program and all commands, in the order of their definition.
func commandDocs(app *kong.Application) (all []commandDoc) {
	_ = kong.Visit(app, func(visited kong.Visitable, next kong.Next) error {
		var node *kong.Node
		switch v := visited.(type) {
		case *kong.Application:
			node = v.Node
		case *kong.Node:
			node = v
		default:
			return nil
		}
		s := commandDoc{Name: nameOf(node), Help: node.Help, Commands: node.Children}
		s.Flags = slices.Concat(cmp.Or(node.DefaultCmd, node).AllFlags(true)...) // a default command needs no name
		all = append(all, s)
		return next(nil)
	})
	return all
}

// nameOf returns the name of a command with its parents, "" for the program.
func nameOf(node *kong.Node) string {
	if node == nil || node.Parent == nil {
		return ""
	}
	return strings.TrimSpace(nameOf(node.Parent) + " " + node.Name)
}

// takesFile reports whether the value of a flag is a file or a directory.
func takesFile(flag *kong.Flag) bool {
	return kindOf(flag) == settings.Path || slices.Contains([]string{"out", "from", "identity", "rdb"}, flag.Name)
}

// choices returns the valid values of a flag, or nil if any value is valid.
func choices(flag *kong.Flag) []string {
	if m, isSetting := flag.Mapper.(settingMapper); isSetting {
		return m.setting.Value.Choices
	}
	if flag.Enum == "" {
		return nil
	}
	return strings.Split(flag.Enum, ",")
}
