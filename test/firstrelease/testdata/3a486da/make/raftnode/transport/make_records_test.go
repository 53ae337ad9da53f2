package transport

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"redoubt/wire"
)

// TestMakeRecords appends to the file of TestMakeFrames in package raftnode.
func TestMakeRecords(t *testing.T) {
	file, err := os.OpenFile(filepath.Join(os.Getenv("FIXTURES"), "frames.txt"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for _, r := range records(t) {
		if _, err := fmt.Fprintf(file, "%s %x\n", r.name, r.data); err != nil {
			t.Fatal(err)
		}
	}
}

type named struct {
	name string
	data []byte
}

// records are the first ones of streams, and what proves a cluster secret.
func records(t *testing.T) []named {
	nonce := bytes.Repeat([]byte{7}, wire.NonceBytes)
	hello := Hello{Version: 1, VersionMin: 1, ClusterID: 5, From: 3, To: 1, Incarnation: 77, Addr: "c:1", Program: []byte("program"),
		ClientTLSAddr: "c:3"}
	full := hello
	full.Version, full.Listen, full.SentinelAddr, full.SentinelTLSAddr = 2, ":1", "c:4", "c:5"
	full.Run, full.Starts, full.Last, full.Term = 1<<60, 9, 302, 8
	var all []named
	var first [][]byte
	for _, r := range []struct {
		name string
		body any
	}{
		{"opening", opening{Hello: hello, Nonce: nonce}},
		{"challenge", greeting{Nonce: nonce}},
		{"opening-snapshot", opening{Hello: hello, Snapshot: true}},
		{"greeting", greeting{Hello: hello}},
		{"refusal", greeting{Refused: &RefusedError{RefusedVersion, 3, "too old"}}},
		{"opening-ask", opening{Hello: full, Ask: true}},
		{"opening-relay", opening{Hello: full, Relay: true}},
		{"opening-guest", opening{Hello: full, Guest: true}},
	} {
		body, err := json.Marshal(r.body)
		if err != nil {
			t.Fatal(err)
		}
		first = append(first, body)
		all = append(all, named{r.name, written(func(w *bufio.Writer) error { return writeRecord(w, body) })})
	}
	secrets, err := wire.ParseSecrets("a secret of more than thirty-two bytes\n")
	if err != nil {
		t.Fatal(err)
	}
	keys := secrets.Keys(wire.Exchange{[]byte("peer"), first[0], first[1], nil})
	mac := keys.MAC(wire.Opener)
	return append(all, named{"proof", keys.Proof(wire.Opener)}, named{"proof-accepter", keys.Proof(wire.Accepter)},
		named{"sealed", written(func(w *bufio.Writer) error { return writeSealed(w, mac, []byte("first")) })},
		named{"sealed-second", written(func(w *bufio.Writer) error { return writeSealed(w, mac, []byte("second")) })})
}

func written(write func(w *bufio.Writer) error) []byte {
	var out bytes.Buffer
	w := bufio.NewWriter(&out)
	if err := write(w); err != nil {
		panic(err)
	}
	_ = w.Flush()
	return out.Bytes()
}
