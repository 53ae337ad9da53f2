package cli

import (
	"cmp"
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"

	"redoubt/internal/system/osenv"
)

// Stamp is what the linker records in a release. It is zero in other builds.
type Stamp struct {
	Version string // as git describe has it
	Commit  string // hash
	Date    string // of the commit, RFC 3339
}

// build describes how the program was built.
type build struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Date     string `json:"date,omitempty"` // of the commit, RFC 3339
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

// builtAs returns the build information stamped by the Makefile, falling back to what the Go toolchain embeds.
func builtAs(stamp Stamp) build {
	b := build{
		Version:  stamp.Version,
		Commit:   stamp.Commit,
		Date:     stamp.Date,
		Go:       runtime.Version(),
		Platform: runtime.GOOS + "/" + runtime.GOARCH,
	}
	info, ok := debug.ReadBuildInfo()
	if !ok || b.Version != "" {
		b.Version = cmp.Or(b.Version, "dev")
		return b
	}
	modified := false
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = cmp.Or(b.Commit, s.Value)
		case "vcs.time":
			b.Date = cmp.Or(b.Date, s.Value)
		case "vcs.modified":
			modified = s.Value == "true"
		}
	}
	b.Version = "dev"
	if len(b.Commit) >= 12 {
		b.Version += "-" + b.Commit[:12]
	}
	if modified {
		b.Version += "-dirty"
	}
	return b
}

// String returns one line.
func (b build) String() string {
	s := b.Version
	if b.Commit != "" {
		s += ", commit " + b.Commit
	}
	if b.Date != "" {
		s += " of " + b.Date
	}
	return fmt.Sprintf("%s, %s, %s", s, b.Go, b.Platform)
}

// versionCmd prints how the program was built.
type versionCmd struct {
	JSON bool `name:"json" help:"Print JSON."`
}

// Run is called by kong.
func (v *versionCmd) Run(env *osenv.Env, built build) error {
	if v.JSON {
		return json.NewEncoder(env.Stdout()).Encode(built)
	}
	fmt.Fprintln(env.Stdout(), "redoubt", built)
	return nil
}
