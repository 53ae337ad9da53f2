package resp

import (
	"io"
	"strconv"
)

// Decimal formats an integer as Redis does in arguments and string values.
func Decimal(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

// AppendCommand appends a command in the form that clients send: an array of bulk strings.
func AppendCommand[S string | []byte](dst []byte, name S, args ...[]byte) []byte {
	dst = appendNumber(dst, '*', int64(1+len(args)))
	dst = appendString(dst, '$', name)
	for _, arg := range args {
		dst = appendString(dst, '$', arg)
	}
	return dst
}

// WriteCommand is like AppendCommand, but flushes buf to w whenever it would exceed PartBytes. A longer argument is
// written without being copied. WriteCommand returns the bytes that the caller has yet to write.
func WriteCommand(w io.Writer, buf []byte, command [][]byte) ([]byte, error) {
	buf = appendNumber(buf, '*', int64(len(command)))
	for _, arg := range command {
		buf = appendNumber(buf, '$', int64(len(arg)))
		if len(buf)+len(arg) > PartBytes {
			if _, err := w.Write(buf); err != nil {
				return nil, err
			}
			buf = buf[:0]
		}
		if len(arg) <= PartBytes {
			buf = append(buf, arg...)
		} else if _, err := w.Write(arg); err != nil {
			return nil, err
		}
		buf = append(buf, crlf...)
	}
	return buf, nil
}
