package peer

import (
	"bytes"
	"errors"
	"testing"

	"redoubt/internal/redis/resp"
)

func TestPipelineArrivesWhole(t *testing.T) {
	var calls [][][]byte
	var want []byte
	for _, size := range []int{0, resp.PartBytes / 2, resp.PartBytes / 2, resp.PartBytes + 1, 1} {
		call := [][]byte{[]byte("ECHO"), bytes.Repeat([]byte("x"), size)}
		calls = append(calls, call)
		want = resp.ArrayFrom(call, resp.NewBulk).Append(want, 2)
	}
	var got bytes.Buffer
	if err := New(&got, ValueMax).Send(calls...); err != nil || !bytes.Equal(got.Bytes(), want) {
		t.Errorf("%v: the %d bytes that were sent differ from the %d expected", err, got.Len(), len(want))
	}
}

func TestErrorReplyLeavesTheConnectionUsable(t *testing.T) {
	c := New(bytes.NewBufferString("-LOADING wait\r\n:7\r\n"), ValueMax)
	_, err := c.Call("DBSIZE")
	if refusal, _ := errors.AsType[Error](err); refusal.Cause != resp.CauseLoading {
		t.Errorf("the first call: %#v", err)
	}
	if reply, err := c.Call("DBSIZE"); err != nil || reply.Int != 7 {
		t.Errorf("the second call: %v, %v", reply, err)
	}
}
