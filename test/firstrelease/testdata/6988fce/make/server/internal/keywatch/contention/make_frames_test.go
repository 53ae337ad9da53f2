package contention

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
	watched, written := []Key{KeyOf(1, []byte("a"))}, []Key{KeyOf(0, []byte("b"))}
	fmt.Fprintf(file, "turn-conflicted %x\n", message{kind: conflicted, written: written}.encode())
	fmt.Fprintf(file, "turn-requested %x\n", message{kind: requested, ticket: 9, watched: watched}.encode())
	fmt.Fprintf(file, "turn-granted %x\n", message{kind: granted, ticket: 9}.encode())
	fmt.Fprintf(file, "turn-released %x\n", message{kind: released, ticket: 9, watched: watched, written: written}.encode())
}
