package cli

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"

	"redoubt/internal/settings"
)

// commandFirst moves the command name ahead of any flags, because kong recognises a command's flags only after its
// name. If flags are given for a default command, it inserts that command's name.
func commandFirst(app *kong.Application, args []string) []string {
	var names, flags []string
	command := app.Node
	for len(args) > 0 && !command.Leaf() {
		i := slices.IndexFunc(command.Children, func(child *kong.Node) bool { return child.Name == args[0] })
		if i >= 0 {
			command = command.Children[i]
			names = append(names, command.Name)
			args = args[1:]
			continue
		}
		if args[0] == "-h" || args[0] == "--help" { // help is for the named command, not its default subcommand
			names = append(names, args[0])
			args = args[1:]
			continue
		}
		if !strings.HasPrefix(args[0], "-") {
			break
		}
		known := app.DefaultCmd.Flags
		if command.DefaultCmd != nil {
			known = command.DefaultCmd.Flags
		}
		n := flagLength(known, args)
		flags = append(flags, args[:n]...)
		args = args[n:]
	}
	switch {
	case command.DefaultCmd != nil && len(flags) > 0:
		names = append(names, command.DefaultCmd.Name)
	case !command.Leaf(): // kong names the missing subcommand, or shows the help
		flags = slices.DeleteFunc(flags, func(arg string) bool { return arg != "--version" })
	}
	return slices.Concat(names, flags, args)
}

// flagLength returns how many arguments belong to the flag with which args begins.
func flagLength(known []*kong.Flag, args []string) int {
	flag := findFlag(known, strings.TrimPrefix(args[0], "--"))
	if flag == nil || len(args) == 1 || flag.IsBool() && !isYesOrNo(args[1]) {
		return 1
	}
	return 2
}

// isYesOrNo reports whether the argument after a switch is its value. Other spellings, such as 1, need an equals sign,
// since they may as well be the name of a file.
func isYesOrNo(arg string) bool { return arg == "yes" || arg == "no" }

// popSwitch returns the value of a switch in any of the forms --x, --x yes and --x=no.
func popSwitch(scan *kong.Scanner) string {
	if next := scan.Peek(); next.Type == kong.FlagValueToken || isYesOrNo(next.String()) {
		return scan.Pop().String()
	}
	return "yes"
}

// decodeSwitch lets boolean command flags accept the same forms as boolean node settings.
func decodeSwitch(ctx *kong.DecodeContext, target reflect.Value) error {
	on, err := settings.ParseSwitch(popSwitch(ctx.Scan))
	target.SetBool(on)
	return err
}

// decodeDecimal reads a whole number. kong would read 010 as 8, and the archive pads log indexes with zeros.
func decodeDecimal(ctx *kong.DecodeContext, target reflect.Value) error {
	var text string
	err := ctx.Scan.PopValueInto("number", &text)
	if err != nil {
		return err
	}
	if target.CanInt() {
		var n int64
		n, err = strconv.ParseInt(text, 10, target.Type().Bits())
		target.SetInt(n)
	} else {
		var n uint64
		n, err = strconv.ParseUint(text, 10, target.Type().Bits())
		target.SetUint(n)
	}
	if err != nil {
		return fmt.Errorf("expected a whole number, not %q", text)
	}
	return nil
}
