// Package conffile reads and rewrites configuration files in redis.conf syntax. Each line holds a name followed by one
// or more optionally quoted words. Blank lines and lines starting with # are ignored.
package conffile

import (
	"errors"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"redoubt/internal/redis/words"
)

// Line is a line that has a setting.
type Line struct {
	Number int    // from 1 on
	Name   string // in lower case
	Words  []string
	// Fault describes the line's syntax error, if any.
	Fault string
	// Plain is the raw text after the name, including quotes and comments.
	Plain string
}

// Value returns the words of the value as one text.
func (l *Line) Value() string { return strings.Join(l.Words, " ") }

// Key is the same for all spellings of a name: log-level and loglevel.
func Key(name string) string { return strings.ReplaceAll(strings.ToLower(name), "-", "") }

// Parse returns the lines of a file that have a setting. The file may be UTF-8, UTF-16 with a byte-order mark, or in
// any encoding that contains ASCII.
func Parse(file []byte) ([]Line, error) {
	text, err := decode(file)
	if err != nil {
		return nil, err
	}
	var lines []Line
	for i, line := range strings.Split(text, "\n") {
		if l, ok := parseLine(line); ok {
			l.Number = i + 1
			lines = append(lines, l)
		}
	}
	return lines, nil
}

// decode returns a file's text with its line endings normalised to LF.
func decode(file []byte) (string, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(encoding.Nop.NewDecoder()), file)
	if err != nil {
		return "", err
	}
	if strings.Contains(string(text), "\x00") {
		return "", errors.New("this is binary data, or UTF-16 without a byte-order mark: save it as UTF-8")
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), nil
}

// parseLine parses one line, and returns false for a comment or blank line. The name and value may be separated by
// white space or an equals sign.
func parseLine(line string) (l Line, ok bool) {
	line = strings.TrimSpace(line)
	if line == "" || line[0] == '#' {
		return l, false
	}
	end := strings.IndexFunc(line, func(r rune) bool { return !isOfName(r) })
	if end < 0 {
		end = len(line)
	}
	value := line[end:]
	l.Name = strings.ToLower(line[:end])
	l.Plain = strings.TrimSpace(value)
	if value != "" && !strings.ContainsRune(" \t=", rune(value[0])) {
		l.Fault = "a space has to follow the name"
	}
	if after, isAssigned := strings.CutPrefix(value, "="); isAssigned {
		value = after
	} else {
		after, isAssigned = strings.CutPrefix(strings.TrimSpace(value), "= ")
		if isAssigned {
			value = after
		}
	}
	split, balanced := words.Split([]byte(strings.TrimSpace(value)))
	if !balanced {
		l.Fault = "a quote is not closed, or something follows it at once"
	}
	if l.Fault == "" && strings.IndexAny(l.Plain, "\"'") != 0 {
		l.Fault = misleading(l.Plain)
	}
	for _, word := range split {
		l.Words = append(l.Words, string(word))
	}
	return l, true
}

// misleading returns a character that editors and web pages substitute for spaces and quotes, if the value has one.
// Inside of quotes such a character is a valid part of the value.
func misleading(value string) string {
	switch {
	case strings.ContainsAny(value, "\u00a0\u200b\ufeff"):
		return "there is a no-break or invisible space: type a normal one, or put the value in quotes"
	case strings.IndexAny(value, "“”„‘’«»") == 0:
		return `quotes have to be straight: "`
	}
	return ""
}

func isOfName(r rune) bool {
	return r == '-' || r == '_' || '0' <= r && r <= '9' || 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z'
}
