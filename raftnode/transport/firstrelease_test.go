package transport

import (
	"bufio"
	"bytes"
	"encoding/json"
	"reflect"
	"testing"

	"redoubt/test/firstrelease"
	"redoubt/wire"
)

// releasedHello is the hello in the files frames.txt of package firstrelease.
var releasedHello = Hello{Version: 1, VersionMin: 1, ClusterID: 5, From: 3, To: 1, Incarnation: 77, Addr: "c:1",
	Program: []byte("program"), ClientTLSAddr: "c:3"}

// TestReleasedHandshake reads the first records of streams as releases send them, and compares them with those of
// this build: nodes of both work together while a cluster is upgraded.
func TestReleasedHandshake(t *testing.T) {
	nonce := bytes.Repeat([]byte{7}, wire.NonceBytes)
	full := releasedHello
	full.Version = 2
	full.Listen = ":1"
	full.SentinelAddr = "c:4"
	full.SentinelTLSAddr = "c:5"
	full.Run = 1 << 60
	full.Starts = 9
	full.Last = 302
	full.Term = 8
	for name, want := range map[string]any{
		"opening":          &opening{Hello: releasedHello, Nonce: nonce},
		"opening-snapshot": &opening{Hello: releasedHello, Snapshot: true},
		"opening-ask":      &opening{Hello: full, Ask: true},
		"opening-relay":    &opening{Hello: full, Relay: true},
		"opening-guest":    &opening{Hello: full, Guest: true},
		"challenge":        &greeting{Nonce: nonce},
		"greeting":         &greeting{Hello: releasedHello},
		"refusal":          &greeting{Refused: &RefusedError{Code: RefusedVersion, Node: 3, Detail: "too old"}},
		"refusal-proven":   &greeting{Refused: &RefusedError{Node: 3, By: 77, Index: 302, Former: true}},
		"opening-inquiry": &opening{
			Hello:   Hello{Listed: 77, Knows: 302, RollCall: true},
			Ask:     true,
			Inquiry: true,
			Review:  true,
		},
	} {
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface()
		if err := json.Unmarshal(body(t, name), got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is read as %+v, %v", name, got, err)
		}
		encoded, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		compare(t, name, func(w *bufio.Writer) error { return writeRecord(w, encoded) })
	}
}

// TestReleasedSecret compares the proofs and the sealed records of a cluster with a secret.
func TestReleasedSecret(t *testing.T) {
	secrets, err := wire.ParseSecrets("a secret of more than thirty-two bytes\n")
	if err != nil {
		t.Fatal(err)
	}
	keys := secrets.Keys(wire.Exchange{[]byte("peer"), body(t, "opening"), body(t, "challenge"), nil})
	if !keys.Proves(wire.Opener, firstrelease.Frame(t, "proof")) ||
		!keys.Proves(wire.Accepter, firstrelease.Frame(t, "proof-accepter")) {
		t.Error("a proof of a release is not accepted")
	}
	mac := keys.MAC(wire.Opener)
	compare(t, "sealed", func(w *bufio.Writer) error { return writeSealed(w, mac, []byte("first")) })
	compare(t, "sealed-second", func(w *bufio.Writer) error { return writeSealed(w, mac, []byte("second")) })
}

// body returns what a record of a release holds.
func body(t *testing.T, name string) []byte {
	t.Helper()
	data, err := readRecord(bufio.NewReader(bytes.NewReader(firstrelease.Frame(t, name))), helloMax)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return data
}

// compare compares what write writes with a record of a release.
func compare(t *testing.T, name string, write func(w *bufio.Writer) error) {
	t.Helper()
	var out bytes.Buffer
	w := bufio.NewWriter(&out)
	if err := write(w); err != nil {
		t.Fatal(err)
	}
	if err := w.Flush(); err != nil {
		t.Fatal(err)
	}
	if released := firstrelease.Frame(t, name); !bytes.Equal(out.Bytes(), released) {
		t.Errorf("%s is sent as %q, releases send %q", name, out.Bytes(), released)
	}
}
