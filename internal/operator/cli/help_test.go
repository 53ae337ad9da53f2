package cli

import (
	"bytes"
	"os"
	"regexp"
	"strings"
	"testing"

	"redoubt/internal/system/osenv"
)

// output runs a command of the program that prints something and returns that.
func output(t *testing.T, args ...string) string {
	t.Helper()
	var c cli
	var out bytes.Buffer
	parser := newParser(&c, osenv.System, builtAs(Stamp{}), args...)
	parser.Stdout = &out
	parser.Exit = func(int) { panic("exit") } // --help ends the program
	func() {
		defer func() {
			if r := recover(); r != nil && r != "exit" {
				panic(r)
			}
		}()
		if err := run(parser, args); err != nil {
			t.Fatalf("redoubt %s: %v", strings.Join(args, " "), err)
		}
	}()
	return out.String()
}

// TestHelpNamesWhatExists finds examples of unknown commands, and commands that use unknown settings.
func TestHelpNamesWhatExists(t *testing.T) {
	app := newParser(&cli{}, osenv.System, builtAs(Stamp{})).Model
	known := make(map[string]bool)
	for _, s := range commandDocs(app) {
		known[s.Name] = true
	}
	for name := range examples {
		if !known[name] {
			t.Errorf("there are examples of %q, which is no command", name)
		}
	}
	for _, command := range app.Leaves(false) {
		if user, ok := command.Target.Addr().Interface().(settingsUser); ok {
			for _, name := range user.uses() {
				if findFlag(app.DefaultCmd.Flags, name) == nil {
					t.Errorf("%s uses --%s, which does not exist", nameOf(command), name)
				}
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
	if first := output(t, "--help"); strings.Contains(first, "--heartbeat-interval") ||
		!strings.Contains(first, "--data-dir") {
		t.Errorf("the first page has not just the first settings:\n%s", first)
	}
	if status := output(t, "help", "status"); strings.Contains(status, "--data-dir") ||
		!strings.Contains(status, "--json") {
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
	for _, s := range commandDocs(newParser(&cli{}, osenv.System, builtAs(Stamp{})).Model) {
		if s.Name != "" && !strings.Contains(page, `.SS "redoubt `+roff(s.Name)+`"`) {
			t.Errorf("the page has no %q", s.Name)
		}
		for _, flag := range s.Flags {
			if flag.Name != "help" && flag.Name != "version" &&
				!strings.Contains(page, `\fB`+roff("--"+flag.Name)+`\fR`) {
				t.Errorf("the page has no --%s", flag.Name)
			}
		}
	}
}

// TestExampleSettings reads deploy/redoubt.conf with all its defaults in effect.
func TestExampleSettings(t *testing.T) {
	example, err := os.ReadFile("../../../deploy/redoubt.conf")
	if err != nil {
		t.Fatal(err)
	}
	file := t.TempDir() + "/all.conf"
	all := regexp.MustCompile(`(?m)^#(\w\S* )`).ReplaceAll(example, []byte("$1"))
	if err := os.WriteFile(file, all, 0o644); err != nil {
		t.Fatal(err)
	}
	output(t, "check-config", "--config", file)
}
