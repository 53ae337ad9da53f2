package main

import (
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"redoubt/server"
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
		for at := node; at != nil; at = at.Parent {
			for _, flag := range at.Flags {
				if s.Name == "archive find" && flag.Name == "key" {
					flag = keyToFind(flag)
				}
				if flag.Group == nil || usesSetting(s.Name, flag) {
					s.Flags = append(s.Flags, flag)
				}
			}
		}
		if node.DefaultCmd != nil && node.Parent != nil { // the flags of a default subcommand work without its name
			s.Flags = append(s.Flags, node.DefaultCmd.Flags...)
		}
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

// usedSettings lists the settings of a node that these commands use. Commands that start a node use all
// settings, and commands that connect to a node use none. Every command accepts all of them, so that one file
// serves all commands.
var usedSettings = map[string][]string{
	"restore":        {"config", "id", "data-dir", "cluster", "raft-listen", "raft-advertise", "cache-bytes"},
	"archive list":   {"config", "archive"},
	"archive verify": {"config", "archive", "cache-bytes"},
	"archive find":   {"config", "archive"},
	"recover":        {"config", "id", "data-dir", "raft-listen", "raft-advertise"},
	"call":           {"config", "cluster-secret-file"},
	"reset-password": {"config", "cluster-secret-file", "requirepass"},
	"skip":           {"config", "data-dir"},
}

// usesSetting reports whether a command uses a setting of a node.
func usesSetting(command string, setting *kong.Flag) bool {
	switch command {
	case "", "serve", "check-config":
		return true
	}
	if top, _, _ := strings.Cut(command, " "); strings.HasPrefix(setting.Name, "s3-") {
		return top == "backup" || top == "restore" || slices.Contains(usedSettings[command], "archive")
	}
	return slices.Contains(usedSettings[command], setting.Name)
}

// takesFile reports whether the value of a flag is a file or a directory.
func takesFile(flag *kong.Flag) bool {
	return slices.Contains([]string{"config", "data-dir", "out", "from", "identity", "rdb"}, flag.Name)
}

// choices returns the valid values of a flag, or nil if any value is valid.
func choices(flag *kong.Flag) []string {
	if flag.Name == "maxmemory-policy" { // not declared as an enum, since it may be empty
		return server.EvictionPolicies
	}
	if flag.Enum == "" {
		return nil
	}
	return strings.Split(flag.Enum, ",")
}
