package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
)

// output runs a command of the program that prints something and returns that.
func output(t *testing.T, args ...string) string {
	t.Helper()
	var c cli
	var out bytes.Buffer
	parser := newParser(&c)
	parser.Stdout = &out
	parser.Exit = func(int) { panic("exit") } // --help ends the program
	func() {
		defer func() {
			if r := recover(); r != nil && r != "exit" {
				panic(r)
			}
		}()
		ctx, err := parser.Parse(args)
		if err == nil {
			err = ctx.Run(&c.Node)
		}
		if err != nil {
			t.Fatalf("redoubt %s: %v", strings.Join(args, " "), err)
		}
	}()
	return out.String()
}

// TestSettingsHaveGroups finds settings of a node that the help, the manual page or the example file would
// not show.
func TestSettingsHaveGroups(t *testing.T) {
	app := newParser(&cli{}).Model
	for _, flag := range app.Flags {
		grouped := flag.Group != nil && slices.ContainsFunc(flagGroups, func(g kong.Group) bool { return g.Key == flag.Group.Key })
		if !grouped && flag.Name != "version" && flag.Name != "help" {
			t.Errorf("--%s is in none of the groups of flagGroups", flag.Name)
		}
	}
	known := make(map[string]bool)
	for _, s := range commandDocs(app) {
		known[s.Name] = true
	}
	for name := range examples {
		if !known[name] {
			t.Errorf("there are examples of %q, which is no command", name)
		}
	}
	for command, names := range usedSettings {
		if !known[command] {
			t.Errorf("usedSettings has %q, which is no command", command)
		}
		for _, name := range names {
			if !slices.ContainsFunc(app.Flags, func(flag *kong.Flag) bool { return flag.Name == name }) {
				t.Errorf("usedSettings[%q] has --%s, which does not exist", command, name)
			}
		}
	}
}

func TestHelp(t *testing.T) {
	serve := output(t, "serve", "--help")
	for _, want := range []string{"Getting started:", "--listen", "Memory:", "--maxmemory", "Logging:", "Examples:"} {
		if !strings.Contains(serve, want) {
			t.Errorf("the help of serve has no %q", want)
		}
	}
	if first := output(t, "--help"); strings.Contains(first, "--heartbeat-interval") || !strings.Contains(first, "--data-dir") {
		t.Errorf("the first page has not just the first settings:\n%s", first)
	}
	if status := output(t, "help", "status"); strings.Contains(status, "--data-dir") || !strings.Contains(status, "--json") {
		t.Errorf("status shows settings of a node:\n%s", status)
	}
	for _, topic := range topicNames {
		if text := output(t, "help", topic); !strings.Contains(text, "\n\n") {
			t.Errorf("help %s prints %q", topic, text)
		}
	}
	if len(topics) != len(topicNames) {
		t.Errorf("%d topics, %d names", len(topics), len(topicNames))
	}
}

// TestManual finds flags and commands that the manual page lacks.
func TestManual(t *testing.T) {
	page := output(t, "man")
	for _, s := range commandDocs(newParser(&cli{}).Model) {
		if s.Name != "" && !strings.Contains(page, `.SS "redoubt `+roff(s.Name)+`"`) {
			t.Errorf("the page has no %q", s.Name)
		}
		for _, flag := range s.Flags {
			if flag.Name != "help" && flag.Name != "version" && !strings.Contains(page, `\fB`+roff("--"+flag.Name)+`\fR`) {
				t.Errorf("the page has no --%s", flag.Name)
			}
		}
	}
}

var write = flag.Bool("write", false, "write deploy/redoubt.conf")

// TestExampleSettings compares deploy/redoubt.conf with the settings that there are, and reads it.
func TestExampleSettings(t *testing.T) {
	const name = "../../deploy/redoubt.conf"
	var want, all strings.Builder
	want.WriteString("# Settings of a node, for redoubt --config. Each is at its default, as a comment.\n" +
		"# What CONFIG SET knows can stand here, too. Flags and the environment win: redoubt.service sets REDOUBT_DATA_DIR.\n" +
		"# Written by: go test ./cmd/redoubt -run TestExampleSettings -write\n")
	for _, group := range (manual{App: newParser(&cli{}).Model}).Groups() {
		fmt.Fprintf(&want, "\n### %s\n", group.Title)
		for _, setting := range group.Flags {
			if setting.Name == "config" {
				continue
			}
			value := setting.Default
			if setting.IsBool() {
				value = "false"
			}
			line := strings.TrimSpace(setting.Name + " " + value)
			fmt.Fprintf(&want, "\n# %s\n#%s\n", setting.Help, line)
			if value != "" {
				fmt.Fprintln(&all, line)
			}
		}
	}
	if *write {
		if err := os.WriteFile(name, []byte(want.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(name); err != nil || string(got) != want.String() {
		t.Errorf("%s is not what the settings are (%v): go test ./cmd/redoubt -run TestExampleSettings -write", name, err)
	}
	file := t.TempDir() + "/all.conf"
	if err := os.WriteFile(file, []byte(all.String()), 0o644); err != nil {
		t.Fatal(err)
	}
	output(t, "check-config", "--config", file)
}
