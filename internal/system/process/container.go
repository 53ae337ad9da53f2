package process

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

var (
	containerInit = regexp.MustCompile(`^(tini.*|(docker|podman|dumb)-init|catatonit)$`)
	shellScript   = regexp.MustCompile(`(?s)^[^\x00]*sh\x00(?:-[^\x00]*\x00)*?-[a-z]*c\x00([^\x00]*)`)
	// notSeparators removes the characters that would look like the end of a command.
	notSeparators = strings.NewReplacer("\\\n", "", ">&", "", "&>", "")
)

// IsMainCommand reports whether a container would end with this process. That is so for its first process, for the
// child of an init such as tini, and for the last command of an "sh -c" that is one of those.
func IsMainCommand() bool {
	for pid := os.Getpid(); pid != 1; {
		var state string
		var parent, group int
		stat := readProc(pid, "stat") // the fields follow a name in parentheses
		if _, err := fmt.Sscan(stat[strings.LastIndex(stat, ")")+1:], &state, &parent, &group); err != nil {
			return false
		}
		command := readProc(parent, "cmdline")
		if program, _, _ := strings.Cut(command, "\x00"); containerInit.MatchString(filepath.Base(program)) {
			return group == pid // unlike the orphans that an init adopts
		}
		if script := shellScript.FindStringSubmatch(command); script == nil || !endsWithProgram(script[1]) {
			return false
		}
		pid = parent
	}
	return true
}

// endsWithProgram reports whether a shell script has nothing left to do once it has run this program.
func endsWithProgram(script string) bool {
	script = strings.TrimRight(notSeparators.Replace(script), "; \t\n")
	last := strings.Fields(script[strings.LastIndexAny(script, ";&|\n")+1:])
	return slices.ContainsFunc(last, func(word string) bool { return filepath.Base(word) == filepath.Base(os.Args[0]) })
}

// readProc returns a file that describes a process, or "" if the system has none.
func readProc(pid int, name string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return string(text)
}
