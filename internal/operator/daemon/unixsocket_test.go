package daemon

import (
	"net"
	"os"
	"path/filepath"
	"testing"

	"redoubt/internal/system/network"
)

// A node that was killed leaves its socket, which must not keep the next one from starting. Other files stay.
func TestListenLocally(t *testing.T) {
	path := filepath.Join(t.TempDir(), "r.sock")
	left, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	left.SetUnlinkOnClose(false)
	_ = left.Close()
	ln, err := listenLocally(network.System, path, "700", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the socket has the rights %v, %v", info.Mode(), err)
	}
	client, err := net.Dial("unix", path)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := conn.RemoteAddr().String(); got != path+":0" {
		t.Errorf("the client has the address %q", got)
	}
	file := filepath.Join(t.TempDir(), "data")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, wrong := range [][2]string{{file, "0"}, {path, "888"}} {
		if _, err := listenLocally(network.System, wrong[0], wrong[1], nil); err == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}
