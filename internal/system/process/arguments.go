package process

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"unsafe"
)

// secretArgument matches an argument that may hold or precede a secret: a flag such as --requirepass, one of Redis's
// directives user and rename-command, the subcommand call, or a URL with a password.
var secretArgument = regexp.MustCompile(`(?is)^-.*(pass|password|auth|user|rename-command)(=|\s|$)|^call$|:.*@`)

// HideSecrets erases the arguments from the process list, starting with the first that may lead to a secret. The
// earlier ones stay, so that operators can tell nodes apart. Call it first in main: it replaces the strings in os.Args
// by copies, because the originals are the very memory that the kernel shows.
func HideSecrets() {
	args := os.Args[1:]
	first := slices.IndexFunc(args, secretArgument.MatchString)
	if first < 0 {
		return
	}
	for i, arg := range args[first:] {
		args[first+i] = strings.Clone(arg)
		clear(unsafe.Slice(unsafe.StringData(arg), len(arg)))
	}
}
