package redisconf

import (
	"os"
	osuser "os/user"
	"strconv"
	"strings"
)

// Host holds the settings that concern the process rather than the node. All paths are absolute, or empty.
type Host struct {
	Daemonize  bool
	Supervised string // in lower case
	PIDFile    string
	LogFile    string
	SocketGID  *int   // the group of the Unix socket, if one is configured
	Input      []byte // what was read from standard input
}

// hostSettings translates those settings.
func (c *converter) hostSettings() {
	h := &c.onHost
	h.Daemonize = c.isYes("daemonize", "no")
	h.Supervised = strings.ToLower(c.value("supervised", "no"))
	h.PIDFile = c.path(c.value("pidfile", ""))
	h.LogFile = c.path(c.value("logfile", ""))
	if h.Daemonize && h.PIDFile == "" {
		h.PIDFile = "/var/run/redis.pid"
	}
	if name := c.value("unixsocketgroup", ""); name != "" && c.value("unixsocket", "") != "" {
		if group, err := osuser.LookupGroup(name); err == nil {
			name = group.Gid
		}
		gid, err := strconv.ParseUint(name, 10, 31)
		if err != nil {
			c.last["unixsocketgroup"].blocks("there is no such group")
		}
		h.SocketGID = new(int(gid))
		c.last["unixsocketgroup"].setVerdict(Same, "", "")
	}
}

// Pipe returns a configuration file that cannot be read a second time, or "" if there is none.
func (s *Server) Pipe() string {
	for _, source := range s.Sources {
		if info, err := os.Stat(source); err == nil && info.Mode()&os.ModeNamedPipe != 0 {
			return source
		}
	}
	return ""
}
