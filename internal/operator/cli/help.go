package cli

import (
	"fmt"

	"github.com/alecthomas/kong"

	"redoubt/internal/settings"
)

// printHelp prints the help of the chosen command, with its examples.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	name := nameOf(ctx.Selected())
	if name == "" {
		for _, first := range namesIn(settings.Groups()[:1]) { // listing all settings would bury the commands
			ctx.Model.Flags = append(ctx.Model.Flags, findFlag(ctx.Model.DefaultCmd.Flags, first))
		}
	}
	if err := kong.DefaultHelpPrinter(options, ctx); err != nil {
		return err
	}
	if examples[name] != "" {
		fmt.Fprintf(ctx.Stdout, "\nExamples:\n%s", examples[name])
	}
	return nil
}

// withoutEnv returns the help of a flag without its environment variable, which every flag has.
func withoutEnv(value *kong.Value) string { return value.Help }

// helpCmd explains a command or a topic.
type helpCmd struct {
	About []string `arg:"" optional:"" help:"A command, or one of the topics cluster, settings, damage, corrupt and exit."`
}

// Run is called by kong.
func (h *helpCmd) Run(ctx *kong.Context) error {
	if len(h.About) == 1 && topics[h.About[0]] != "" {
		fmt.Fprint(ctx.Stdout, topics[h.About[0]])
		return nil
	}
	_, err := ctx.Kong.Parse(append(h.About, "--help")) // exits
	if err != nil {
		err = fmt.Errorf("%w (see redoubt --help)", err)
	}
	return err
}
