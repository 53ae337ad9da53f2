package compat

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"slices"
	"strconv"

	"redoubt/test/compat"
)

// elements returns the header of an aggregate reply and the bytes of each of its elements.
func elements(reply []byte) (header []byte, elems [][]byte, err error) {
	r := bufio.NewReader(bytes.NewReader(reply))
	if header, err = r.ReadBytes('\n'); err != nil {
		return nil, nil, err
	}
	for {
		if _, err := r.Peek(1); err == io.EOF {
			return header, elems, nil
		}
		elem, err := compat.ReadFrame(r)
		if err != nil {
			return nil, nil, err
		}
		elems = append(elems, elem)
	}
}

// sorted sorts the elements of an aggregate reply in groups of this width.
func sorted(reply []byte, width int) ([]byte, error) {
	header, elems, err := elements(reply)
	if err != nil {
		return nil, err
	}
	if len(elems) > 0 && elems[0][0] == '*' { // in RESP3 each group is an array
		width = 1
	}
	groups := grouped(elems, width)
	slices.SortFunc(groups, bytes.Compare)
	return append(header, bytes.Join(groups, nil)...), nil
}

// grouped joins elements to groups of this width.
func grouped(elems [][]byte, width int) (groups [][]byte) {
	for chunk := range slices.Chunk(elems, width) {
		groups = append(groups, bytes.Join(chunk, nil))
	}
	return groups
}

// bulkText returns the text of a bulk string.
func bulkText(reply []byte) (string, error) {
	_, rest, ok := bytes.Cut(reply, []byte("\r\n"))
	if !ok || reply[0] != '$' || len(rest) < 2 {
		return "", fmt.Errorf("not a bulk string: %q", reply)
	}
	return string(rest[:len(rest)-2]), nil
}

// integer returns the number of an integer reply.
func integer(reply []byte) (int64, bool) {
	if len(reply) < 4 || reply[0] != ':' {
		return 0, false
	}
	n, err := strconv.ParseInt(string(reply[1:len(reply)-2]), 10, 64)
	return n, err == nil
}
