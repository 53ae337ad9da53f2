// Command release builds the release artefacts: an archive and a software bill of materials for each platform, plus
// checksums. Builds are reproducible given the same commit and Go version. It can also generate the third-party licence
// notices and change the module path.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// platforms that archives are made for.
const platforms = "linux/amd64 linux/arm64 darwin/amd64 darwin/arm64"

func main() {
	notices := flag.Bool("notices", false, "write "+noticesFile+" and do nothing else")
	module := flag.String("module", "",
		"give the module this path, such as github.com/OWNER/redoubt, and do nothing else")
	out := flag.String("out", "dist", "directory for what is made; it is emptied first")
	version := flag.String("version", "", "version; default: git describe")
	targets := flag.String("platforms", platforms, "platforms to build for")
	flag.Parse()
	var err error
	switch {
	case *notices:
		err = writeNotices(".")
	case *module != "":
		err = moveModule(*module)
	default:
		err = publish(*out, *version, strings.Fields(*targets))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "release:", err)
		os.Exit(1)
	}
}

// buildVersion is the version that is linked into the binary.
type buildVersion struct {
	version, commit string
	date            time.Time // of the commit, and of all files in archives
}

// newBuildVersion fills in missing version information from git.
func newBuildVersion(version string) (s buildVersion, err error) {
	s.version = version
	if version == "" {
		if s.version, err = run(nil, "git", "describe", "--tags", "--always", "--dirty"); err != nil {
			return s, err
		}
	}
	if s.commit, err = run(nil, "git", "rev-parse", "HEAD"); err != nil {
		return s, err
	}
	date, err := run(nil, "git", "show", "-s", "--format=%cI", "HEAD")
	if err != nil {
		return s, err
	}
	s.date, err = time.Parse(time.RFC3339, date)
	s.date = s.date.UTC()
	return s, err
}

// publish writes a release to the directory out.
func publish(out, version string, targets []string) error {
	s, err := newBuildVersion(version)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	if err := os.MkdirAll(out, 0o755); err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "redoubt-release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	generated, err := generate(filepath.Join(work, "redoubt"), s)
	if err != nil {
		return err
	}
	for _, target := range targets {
		if err := s.publish(target, out, work, generated); err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
	}
	return writeSums(out)
}

// publish writes the archive and the bill of materials for a platform.
func (s buildVersion) publish(target, out, work string, generated []file) error {
	system, arch, ok := strings.Cut(target, "/")
	if !ok {
		return errors.New("the platform is not of the form system/architecture")
	}
	name := fmt.Sprintf("redoubt-%s-%s-%s", s.version, system, arch)
	binary := filepath.Join(work, name)
	if err := s.build(binary, "GOOS="+system, "GOARCH="+arch); err != nil {
		return err
	}
	files, err := contents(".", binary, generated)
	if err != nil {
		return err
	}
	if err := writeArchive(filepath.Join(out, name+".tar.gz"), name, s.date, files); err != nil {
		return err
	}
	return writeSBOM(filepath.Join(out, name+".cdx.json"), binary, s)
}

// build builds the binary. The result does not depend on the directory, the time or the environment.
func (s buildVersion) build(binary string, env ...string) error {
	flags := fmt.Sprintf("-s -w -buildid= -X main.version=%s -X main.commit=%s -X main.date=%s", s.version, s.commit,
		s.date.Format(time.RFC3339))
	env = append(env, "CGO_ENABLED=0", "GOFLAGS=", "GOAMD64=v1", "GOARM64=v8.0", "GOEXPERIMENT=")
	_, err := run(env, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags", flags, "-o", binary, "./cmd/redoubt")
	return err
}

// generate returns the manual page and the completion scripts, which the binary prints.
func generate(binary string, s buildVersion) (files []file, err error) {
	if err := s.build(binary); err != nil {
		return nil, err
	}
	for _, g := range []struct{ name, args string }{
		{"redoubt.1", "man"}, {"completions/redoubt.bash", "completion bash"},
		{"completions/_redoubt", "completion zsh"}, {"completions/redoubt.fish", "completion fish"},
	} {
		text, err := run(nil, binary, strings.Fields(g.args)...)
		if err != nil {
			return nil, err
		}
		files = append(files, file{name: g.name, data: []byte(text + "\n")})
	}
	return files, nil
}

// run runs a program and returns its output, without newlines at the end.
func run(env []string, name string, args ...string) (string, error) {
	c := exec.Command(name, args...)
	c.Env = append(os.Environ(), env...)
	c.Stderr = os.Stderr
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return strings.TrimRight(string(out), "\n"), err
}
