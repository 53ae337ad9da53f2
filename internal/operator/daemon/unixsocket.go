package daemon

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"strconv"

	"redoubt/internal/system/network"
)

// listenLocally opens the Unix socket for clients of this machine. As in Redis, a stale socket is replaced, and perm
// is an octal mode; 0 leaves the permissions unchanged. gid is the socket's group, and may be nil.
func listenLocally(on network.Network, path, perm string, gid *int) (net.Listener, error) {
	mode, err := parseSocketMode(perm)
	if err != nil {
		return nil, err
	}
	if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSocket != 0 {
		if err := os.Remove(path); err != nil {
			return nil, fmt.Errorf("--unixsocket: %w", err)
		}
	}
	ln, err := on.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("--unixsocket: %w", err)
	}
	if gid != nil {
		if err := os.Lchown(path, -1, *gid); err != nil {
			_ = ln.Close()
			return nil, fmt.Errorf("unixsocketgroup: %w", err)
		}
	}
	if mode != 0 {
		if err := os.Chmod(path, mode); err != nil {
			_ = ln.Close()
			return nil, fmt.Errorf("--unixsocketperm: %w", err)
		}
	}
	return localListener{ln}, nil
}

func parseSocketMode(perm string) (fs.FileMode, error) {
	mode, err := strconv.ParseUint(perm, 8, 32)
	if err != nil || mode > 0o777 {
		return 0, fmt.Errorf("--unixsocketperm: %q is not between 0 and 777", perm)
	}
	return fs.FileMode(mode), nil
}

// localListener gives its clients an address, which a Unix socket does not have.
type localListener struct{ net.Listener }

func (l localListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return localConn{conn.(*net.UnixConn)}, nil
}

type localConn struct{ *net.UnixConn }

// RemoteAddr returns what Redis shows: the path of the socket with port 0.
func (c localConn) RemoteAddr() net.Addr {
	return &net.UnixAddr{Name: c.LocalAddr().String() + ":0", Net: "unix"}
}
