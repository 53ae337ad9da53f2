// Command redoubt runs a node, and provides subcommands to inspect, back up, restore and migrate a cluster.
package main

import (
	"os"

	"redoubt/internal/operator/cli"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/process"
)

// Set by the linker in releases: see the Makefile.
var version, commit, date string

func main() {
	process.HideSecrets()
	stamp := cli.Stamp{Version: version, Commit: commit, Date: date}
	os.Exit(cli.MainAs(os.Args[0], osenv.System, stamp, os.Args[1:]))
}
