package process

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// separators end a shell command.
const separators = ";&|\n"

var (
	containerInit = regexp.MustCompile(`^(tini.*|(docker|podman|dumb)-init|catatonit)$`)
	shellScript   = regexp.MustCompile(`(?s)^[^\x00]*sh\x00(?:-[^\x00]*\x00)*?-[a-z]*c\x00([^\x00]*)`)
	shellWord     = regexp.MustCompile(`[^\s()` + separators + `]+`)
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
		if script := shellScript.FindStringSubmatch(command); script == nil || !endsWithProgram(script[1], os.Args[0]) {
			return false
		}
		pid = parent
	}
	return true
}

// endsWithProgram reports whether a shell script has nothing left to do once it has run a program with arguments. A
// script that names the program twice may have started it earlier. When in doubt the answer is no, since Redis would
// then behave the same, whereas a wrong yes makes the script hang.
func endsWithProgram(script, program string) bool {
	isProgram := func(word string) bool { return filepath.Base(strings.Trim(word, `"'`)) == filepath.Base(program) }
	script = strings.TrimRight(notSeparators.Replace(script), "; \t\n")
	split := strings.LastIndexAny(script, separators) + 1
	earlier := shellWord.FindAllString(script[:split], -1)
	last := strings.Fields(script[split:])
	at := slices.IndexFunc(last, isProgram)
	return at >= 0 && at < len(last)-1 && !slices.ContainsFunc(earlier, isProgram)
}

// readProc returns a file that describes a process, or "" if the system has none.
func readProc(pid int, name string) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, name))
	return string(text)
}
