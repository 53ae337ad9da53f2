package monitor

import (
	"fmt"
	"time"
)

// LineOverhead is the approximate length of a line without its words.
const LineOverhead = 64

// WordsSize returns how many bytes AppendWords appends, which is up to four times the size of the words.
func WordsSize(args [][]byte) (size int) {
	for _, arg := range args {
		size += len(arg) + len(` ""`)
		for _, c := range arg {
			switch {
			case c == '"' || c == '\\' || c == '\a' || c == '\b' || c == '\t' || c == '\n' || c == '\r':
				size++
			case c < ' ' || c > '~':
				size += len(`\x00`) - 1
			}
		}
	}
	return size
}

// AppendHead appends the start of a line, which AppendWords completes. source is the address of a client, or "lua".
func AppendHead(dst []byte, at time.Time, db int, source string) []byte {
	return AppendSource(AppendTime(dst, at), db, source)
}

// AppendTime appends the first part of AppendHead.
func AppendTime(dst []byte, at time.Time) []byte {
	return fmt.Appendf(dst, "+%d.%06d ", at.Unix(), at.Nanosecond()/1000)
}

// AppendSource appends the second part of AppendHead.
func AppendSource(dst []byte, db int, source string) []byte {
	return fmt.Appendf(dst, "[%d %s]", db, source)
}

// AppendWords appends the words of a call in quotes, with C's escapes.
func AppendWords(dst []byte, args [][]byte) []byte {
	for _, arg := range args {
		dst = append(dst, ' ', '"')
		for _, c := range arg {
			switch {
			case c == '"' || c == '\\':
				dst = append(dst, '\\', c)
			case ' ' <= c && c <= '~':
				dst = append(dst, c)
			case c == '\a' || c == '\b' || c == '\t' || c == '\n' || c == '\r':
				dst = append(dst, '\\', escapes[c-'\a'])
			default:
				dst = append(dst, '\\', 'x', hexDigits[c>>4], hexDigits[c&15])
			}
		}
		dst = append(dst, '"')
	}
	return append(dst, "\r\n"...)
}

const (
	escapes   = "abtn--r" // from BEL to CR
	hexDigits = "0123456789abcdef"
)
