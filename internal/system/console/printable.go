package console

import (
	"strings"
	"unicode"
)

// Printable keeps keys, client names and the errors of other servers from controlling the terminal.
func Printable(text string) string {
	isHidden := func(r rune) bool { return !unicode.IsGraphic(r) }
	return strings.TrimSpace(strings.Join(strings.FieldsFunc(strings.ToValidUTF8(text, "?"), isHidden), " "))
}
