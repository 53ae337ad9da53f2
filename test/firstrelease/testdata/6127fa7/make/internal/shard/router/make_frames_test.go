package router

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestMakeFrames appends to the file of package raftnode.
func TestMakeFrames(t *testing.T) {
	file, err := os.OpenFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	begin := Begin{Mode: RESP3 | Busy | Traced, Wait: 5000, Author: 7, DB: 1, Addr: "c:1", Name: "worker", Router: 9}
	fmt.Fprintf(file, "proxy-begin %x\n", appendCall(nil, begin.call()))
	fmt.Fprintf(file, "proxy-offer %x\n", OfferNotice())
	fmt.Fprintf(file, "proxy-answers %x\n", []byte{AcceptOffer, repeatOffer})
	fmt.Fprintf(file, "proxy-idle %x\n", WaitingNotice([][]byte{[]byte("BLPOP")}, true))
	fmt.Fprintf(file, "proxy-trace %x\n", TraceNotice("call", "trace"))
}
