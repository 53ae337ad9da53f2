// Package compat parses raw RESP replies and test-case command lines for the suites that compare Redoubt with Redis.
package compat

import (
	"bufio"
	"fmt"
	"io"
	"strconv"
)

// ReadFrame reads the bytes of one reply, including nested ones.
func ReadFrame(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadBytes('\n')
	if err != nil {
		return nil, fmt.Errorf("read a reply: %w", err)
	}
	if len(line) < 3 || line[len(line)-2] != '\r' {
		return nil, fmt.Errorf("read a reply: bad line %q", line)
	}
	children := 0
	switch line[0] {
	case '+', '-', ':', '_', ',', '#', '(':
		return line, nil
	case '$', '=', '!':
		n, err := strconv.Atoi(string(line[1 : len(line)-2]))
		if err != nil || n < 0 {
			return line, err
		}
		body := make([]byte, n+2)
		if _, err := io.ReadFull(r, body); err != nil {
			return nil, fmt.Errorf("read a reply: %w", err)
		}
		return append(line, body...), nil
	case '*', '~', '>':
		children, err = strconv.Atoi(string(line[1 : len(line)-2]))
	case '%':
		children, err = strconv.Atoi(string(line[1 : len(line)-2]))
		children *= 2
	default:
		err = fmt.Errorf("read a reply: unknown type %q", line)
	}
	for range children {
		var child []byte
		if child, err = ReadFrame(r); err != nil {
			return nil, err
		}
		line = append(line, child...)
	}
	return line, err
}
