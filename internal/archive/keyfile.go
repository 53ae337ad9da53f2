package archive

import (
	"strings"
	"unicode"
)

// plainKeyFile normalizes a key file that an editor or shell may have altered with a byte order mark, UTF-16 or
// surrounding whitespace. Keys are ASCII, so UTF-16 only adds zero bytes.
func plainKeyFile(text string) string {
	text = strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", ""), "")
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = strings.TrimFunc(line, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
	}
	return strings.Join(lines, "\n")
}
