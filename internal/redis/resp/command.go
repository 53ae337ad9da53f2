package resp

import "io"

// AppendCommand appends a command in the form that clients send: an array of bulk strings.
func AppendCommand[S string | []byte](dst []byte, name S, args ...[]byte) []byte {
	dst = appendNumber(dst, '*', int64(1+len(args)))
	dst = appendString(dst, '$', name)
	for _, arg := range args {
		dst = appendString(dst, '$', arg)
	}
	return dst
}

// WriteCommand is like AppendCommand, but keeps buf to about PartBytes. An argument that does not fit is not copied: it
// is written to w, after the bytes that precede it. WriteCommand returns the bytes that the caller has yet to write.
func WriteCommand(w io.Writer, buf []byte, command [][]byte) ([]byte, error) {
	buf = appendNumber(buf, '*', int64(len(command)))
	for _, arg := range command {
		if len(buf)+len(arg) <= PartBytes {
			buf = appendString(buf, '$', arg)
			continue
		}
		buf = appendNumber(buf, '$', int64(len(arg)))
		if _, err := w.Write(buf); err != nil {
			return nil, err
		}
		if _, err := w.Write(arg); err != nil {
			return nil, err
		}
		buf = append(buf[:0], crlf...)
	}
	return buf, nil
}
