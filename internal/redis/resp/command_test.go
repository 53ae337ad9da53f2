package resp

import (
	"bytes"
	"fmt"
	"testing"
)

func TestCommandEncoders(t *testing.T) {
	for _, size := range []int{0, 1, PartBytes / 2, PartBytes - 20, PartBytes, PartBytes + 1, 3 * PartBytes} {
		value := bytes.Repeat([]byte("v"), size)
		want := fmt.Sprintf("before*4\r\n$4\r\nSADD\r\n$1\r\nk\r\n$%d\r\n%s\r\n$%[1]d\r\n%s\r\n", size, value)
		command := [][]byte{[]byte("SADD"), []byte("k"), value, value}
		if got := AppendCommand([]byte("before"), "SADD", command[1:]...); string(got) != want {
			t.Errorf("AppendCommand misencodes arguments of %d bytes", size)
		}
		var written bytes.Buffer
		rest, err := WriteCommand(&written, []byte("before"), command)
		if err != nil || written.String()+string(rest) != want {
			t.Errorf("WriteCommand misencodes arguments of %d bytes: %v", size, err)
		}
		if len(rest) > PartBytes+len(crlf) {
			t.Errorf("WriteCommand buffers %d bytes for arguments of %d bytes", len(rest), size)
		}
	}
}
