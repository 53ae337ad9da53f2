package settings

import (
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"redoubt"
	"redoubt/internal/node/datadir"
	"redoubt/internal/system/memory"
)

// Notes returns warnings about valid settings, such as those that have no effect or leave the node short of memory.
func (n *Node) Notes(cfg *redoubt.Config) []string {
	notes := slices.Concat(n.file.notes, strayVariables(n.toolFlags, n.Env.Environ()), n.unused(), n.implausible())
	if len(n.Config.Join) == 0 && n.Redis == nil { // other nodes get their data from the cluster, or load the files
		notes = append(notes, redisFiles(n.Config.DataDir))
	}
	if told := cfg.Cluster[cfg.ID]; n.Config.RaftAdvertise == "" && hasMoved(told, n.Config.RaftListen) {
		notes = append(notes,
			fmt.Sprintf("the other nodes are told %s, from --cluster, while this node listens on %s: "+
				"if it has moved, set --raft-advertise", told, n.Config.RaftListen))
	}
	notes = append(notes, lowMemory(memory.Available(), cfg.MemoryBytes()))
	return slices.DeleteFunc(notes, func(note string) bool { return note == "" })
}

// unused returns warnings about settings that have no effect because a setting that they depend on is missing.
func (n *Node) unused() (notes []string) {
	toolPassword, _ := n.Env.LookupEnv("REDOUBT_PASSWORD")
	for _, c := range []struct {
		isUnused bool
		note     string
	}{
		{
			n.PeerTLS == "off" && n.peerFiles.Cert != "",
			"--peer-tls-cert-file has no effect: nodes use no TLS among themselves without --peer-tls",
		},
		{
			n.Server.TLS.Files.Cert != "" && n.Server.TLS.Listen == "" && !n.HTTPTLS && !n.TLSCluster &&
				!n.clientTLS.Enabled, "--tls-cert-file has no effect without --tls-listen, --http-tls or --tls-cluster",
		},
		{n.HTTPTLS && n.HTTPListen == "", "--http-tls has no effect without --http-listen"},
		{
			n.TLSSentinelPort != nil && *n.TLSSentinelPort != 0 && n.Server.TLS.Listen == "",
			"--tls-sentinel-port has no effect without --tls-listen",
		},
		{
			strings.Trim(n.Server.UnixSocketPerm, "0") != "" && n.Server.UnixSocket == "",
			"--unixsocketperm has no effect without --unixsocket",
		},
		{
			n.Server.RequirePass == "" && toolPassword != "" && len(n.Config.Join) == 0 &&
				!datadir.HasData(n.Config.DataDir),
			"REDOUBT_PASSWORD is for commands that connect to a node: REDOUBT_REQUIREPASS protects the node itself",
		},
	} {
		if c.isUnused {
			notes = append(notes, c.note)
		}
	}
	return notes
}

// implausible returns warnings about values that are probably not what was meant.
func (n *Node) implausible() (notes []string) {
	const tiny = "--%s is only %d bytes: give it a unit, such as mb or gb"
	total, _ := parseSize(n.Server.Parameters["maxmemory"])
	for _, name := range slices.Sorted(maps.Keys(n.Server.Parameters)) {
		switch limit, _ := parseSize(n.Server.Parameters[name]); {
		case limit == 0 || !strings.HasSuffix(name, "maxmemory"):
		case limit < minPlausibleLimit:
			notes = append(notes, fmt.Sprintf(tiny, name, limit))
		case total > 0 && limit > total:
			notes = append(notes, "--"+name+" is above --maxmemory, which limits all databases together")
		}
	}
	if limit := n.Server.MaxMemoryClients; limit > 0 && limit < minPlausibleLimit {
		notes = append(notes, fmt.Sprintf(tiny, "maxmemory-clients", limit))
	}
	for name, password := range map[string]string{
		"requirepass": n.Server.RequirePass, "join-password": n.JoinLogin.Password, "masterauth": n.Server.MasterAuth,
	} {
		if strayInPassword.MatchString(password) {
			notes = append(notes, "--"+name+" has a newline, a carriage return, a space or quotes around it, which "+
				"count as part of the password")
		}
	}
	if keep := n.Config.ArchiveKeep; keep > 0 && keep < time.Hour {
		notes = append(notes, fmt.Sprintf("--archive-keep is only %v: m means minutes, and a month is 30d", keep))
	}
	return notes
}

// strayInPassword matches what env files and echo leave around a password.
var strayInPassword = regexp.MustCompile(`^\s|\s$|^".*"$|^'.*'$`)

// minPlausibleLimit catches limits that were meant as megabytes but lack the unit.
const minPlausibleLimit = 100_000

// hasMoved reports whether the node listens on a specific address that differs from its advertised address.
func hasMoved(told, listen string) bool {
	at, err := netip.ParseAddrPort(listen)
	said, toldErr := netip.ParseAddrPort(told)
	return err == nil && toldErr == nil && !at.Addr().IsUnspecified() && at != said
}

// linkVariable matches variables that Kubernetes and Docker set for a service with the name redoubt.
var linkVariable = regexp.MustCompile(`_SERVICE_(HOST|PORT)|_PORT(_|$)`)

// strayVariables finds environment variables that look like settings but match none.
func strayVariables(tools []ToolFlag, environ []string) (notes []string) {
	// The last three are for docker-compose.yml.
	known := []string{secretVariable, "REDOUBT_FAILPOINTS", "REDOUBT_HOST", "REDOUBT_IMAGE", "REDOUBT_FILES"}
	known = append(known, "REDOUBT_PASSWORD_REQUIRED") // the chart sets it
	for _, flag := range fileFlags(tools) {
		known = append(known, flag.envs...)
	}
	for _, variable := range environ {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "REDOUBT_") && !slices.Contains(known, name) && !linkVariable.MatchString(name) {
			notes = append(notes,
				fmt.Sprintf(`the environment variable %s has no effect; "redoubt serve --help" lists the settings`,
					name))
		}
	}
	return notes
}

// redisFiles returns a warning if Redis's data files are in or beside the directory of a new node, and "" otherwise.
// The node does not read those files, and their owner may not expect it to start empty.
func redisFiles(dataDir string) string {
	if datadir.HasData(dataDir) {
		return ""
	}
	for _, dir := range []string{dataDir, filepath.Dir(dataDir)} {
		for _, name := range []string{"appendonlydir", "appendonly.aof", "dump.rdb"} {
			// A dump beside the others is older.
			if file := filepath.Join(dir, name); exists(file) {
				return "this new node is empty: it does not read " + file + ` of Redis; "redoubt import ` + file +
					`" copies the keys into the running node`
			}
		}
	}
	return ""
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// minMemory is the memory that a node needs under load. With less, the kernel keeps evicting the program itself.
const minMemory = 64 << 20

// lowMemory returns a warning if the process may stall or be killed under load, and "" otherwise. available is 0 if
// unknown, and budget is the maximum size of the caches and buffers.
func lowMemory(available, budget int64) string {
	need := max(budget, minMemory)
	if available == 0 || available >= need {
		return ""
	}
	return fmt.Sprintf("this node may stall or be killed under load: it has %d MB of memory and may need %d MB; "+
		"give it more, or lower --cache-bytes if that is set",
		available>>20, need>>20)
}
