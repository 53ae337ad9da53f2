package tidy

import (
	"fmt"
	"go/ast"
	"path"
	"regexp"
	"strconv"
)

var environmentChecks = []check{
	{
		name: "direct use of the operating system",
		run:  checkEnvironment,
		examples: []example{
			environmentExample(`"net"`, `net.Listen`, `net.Listener`),
			environmentExample(`"net"`, `net.Dialer{}`, `dial.Dialer{}`),
			environmentExample(`"fmt"`, `fmt.Println`, `fmt.Fprintln`),
			environmentExample(`system "os"`, `system.Stderr`, `system.ReadFile`),
			environmentExample(`"os/signal"`, `signal.Notify`, `env.Notify`),
			environmentExample(`"`+pebble+`/vfs"`, `vfs.Default`, `vfs.NewMem`),
		},
	},
}

func environmentExample(spec, reject, accept string) example {
	file := func(expr string) map[string]string {
		return map[string]string{"server/a.go": "package server\nimport " + spec + "\nvar _ = " + expr + "\n"}
	}
	return example{reject: file(reject), reason: "take it from osenv.Env", accept: file(accept)}
}

// ambientNames matches, by import path, the names for which osenv.Env has a replacement.
var ambientNames = map[string]*regexp.Regexp{
	"net":           regexp.MustCompile(`^(Listen([A-Z].*)?|FileListener|Dial.*|DefaultResolver|Lookup(Host|IP))$`),
	"crypto/tls":    regexp.MustCompile(`^(Listen|Dial.*)$`),
	"os":            regexp.MustCompile(`^(Std.*|Exit|Getenv|Setenv|LookupEnv|Environ)$`),
	"os/signal":     regexp.MustCompile(`.`),
	"fmt":           regexp.MustCompile(`^Print`),
	pebble + "/vfs": regexp.MustCompile(`^Default$`),
}

// ambientExceptions lists the paths that may use one such name.
var ambientExceptions = map[string][]string{
	"os.Exit": {"cmd/redoubt"}, // the real process
	"os.Getenv": {
		"internal/archive/objectstore", // the S3 library reads the same variables from package os
		"internal/operator/kube",       // runs only in a real pod
		"internal/operator/moment",     // checks TZ as package time has read it
	},
	"vfs.Default": {
		"internal/archive/objectstore",     // an archive is on another volume: see Env.Mount
		"internal/interop/aof",             // a temporary directory
		"internal/interop/redisdata",       // Redis's own files
		"internal/node/backup/archive.go",  // a temporary directory
		"internal/node/datadir/datadir.go", // HasData and NodeIn take only a path, and only read
		"internal/storage/atomicfile",      // the operator's own files
	},
}

// checkEnvironment finds product code that bypasses osenv.Env, and would therefore escape from a simulated machine.
func checkEnvironment(source tree) (problems []string) {
	for _, file := range source.goFiles {
		if file.isTest() || under(file.dir(), []string{"test", "examples", "internal/release", "internal/system"}) {
			continue
		}
		imported := importsByName(file)
		for node := range ast.Preorder(file.syntax) {
			use, ok := node.(*ast.SelectorExpr)
			if !ok {
				continue
			}
			qualifier, ok := use.X.(*ast.Ident)
			if !ok {
				continue
			}
			from := imported[qualifier.Name]
			if names := ambientNames[from]; names == nil || !names.MatchString(use.Sel.Name) {
				continue
			}
			if name := path.Base(from) + "." + use.Sel.Name; !under(file.path, ambientExceptions[name]) {
				problems = append(problems, fmt.Sprintf("%s uses %s: take it from osenv.Env", file.place(use), name))
			}
		}
	}
	return problems
}

// importsByName returns the import paths of a file by their local names.
func importsByName(file goFile) map[string]string {
	paths := make(map[string]string)
	for _, spec := range file.syntax.Imports {
		from, _ := strconv.Unquote(spec.Path.Value)
		name := path.Base(from)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		paths[name] = from
	}
	return paths
}
