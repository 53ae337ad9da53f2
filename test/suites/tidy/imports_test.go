package tidy

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// module is the path in go.mod. It differs in copies that are published under another path.
var module = modulePath()

func modulePath() string {
	text, err := os.ReadFile("../../../go.mod")
	if err != nil {
		panic(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimPrefix(line, "module ")
}

// anything allows all external modules.
var anything = []string{""}

// rule lists what a directory and its subdirectories may import besides the standard library. A name also
// covers the paths below it: "a/b" stands for a/b and a/b/c, not for a/bc.
type rule struct {
	inside  []string // directories of this module, "." is the root package
	outside []string // external modules
	denied  []string // exceptions to outside, and packages of the standard library
}

const pebble = "github.com/cockroachdb/pebble/v2"

// everywhere lists the packages that all others may import. They import only each other.
var everywhere = []string{
	"internal/system/fault", "internal/storage/damage", "internal/cluster/gate", "internal/cluster/phase",
	"internal/cluster/health", "internal/cluster/load",
	"internal/cluster/history", "internal/system/sizes",
}

// declarations lists the packages that declare settings and metrics. Any part of the server may import them, so that
// adding a setting or a metric needs no new rule.
var declarations = []string{"internal/settings/dynamic", "internal/cluster/metric"}

// impure lists packages that are not allowed in code whose results must be the same on every replica.
var impure = []string{"time", "math/rand", "crypto/rand", "os", "net", "syscall"}

// rules describes the architecture in terms of imports: see docs/internals/architecture.md. It does not apply to tests
// and the test directory.
var rules = map[string]rule{
	"cmd": {inside: []string{"internal/operator/cli", "internal/system/osenv"}},
	"internal/operator/cli": {
		inside: []string{"internal/archive", "internal/interop/importer", "internal/operator", "internal/settings",
			"internal/system", "internal/redis/resp"},
		outside: []string{"github.com/alecthomas/kong"},
	},
	"examples": {inside: []string{".", "server"}, outside: []string{"github.com/gomodule/redigo", "go.uber.org/zap"}},
	"metrics": {inside: []string{
		".", "internal/cluster/healing", "internal/numeric/histogram", "internal/cluster/nodeinfo",
		"internal/shard", "internal/system/await", "server", "internal/cluster/alarm",
	}, outside: []string{"github.com/prometheus", "go.uber.org/zap"}},
	"web": {inside: []string{
		"fsm", "internal/system/await", "internal/command", "internal/cluster/nodeinfo", "internal/redis/resp",
		"internal/shard", "server", "wire", "internal/cluster/alarm", "internal/cluster/overview",
		"internal/system/cpu",
	}, outside: []string{"go.uber.org/zap"}},
	"internal/cluster/overview": {inside: []string{
		"internal/cluster/alarm", "internal/cluster/load", "internal/cluster/nodeinfo",
	}},
	"server": {inside: []string{
		"internal/redis/unit", "internal/cluster/overview",
		"internal/redis/replication", "internal/redis/saving",
		".", "fsm", "internal/redis/acl", "internal/storage/atomicfile", "internal/system/await",
		"internal/command", "internal/system/failpoint", "internal/interop/follow", "internal/redis/glob",
		"internal/numeric/histogram", "internal/system/memory", "internal/node/disk", "internal/cluster/nodeinfo",
		"internal/redis/resp", "internal/script", "internal/shard", "internal/redis/slots", "wire",
		"internal/system/osenv", "internal/system/poller", "internal/cluster/alarm", "internal/system/cpu",
	},
		outside: anything, denied: []string{pebble, "go.etcd.io/raft/v3"}},
	"server/internal/messaging/broker": {
		inside: []string{
			"internal/cluster/nodeinfo", "fsm", "internal/command", "internal/redis/acl", "internal/redis/resp",
			"server/internal/commands",
			"server/internal/socket/connection", "server/internal/messaging/mirror", "server/internal/socket/output",
			"server/internal/messaging/pubsub", "server/internal/remote/relay", "server/internal/syntax",
			"server/internal/keywatch/tracking",
		},
	},
	"server/internal/memory/budget": {
		inside: []string{
			"internal/node/disk", "internal/system/memory", "server/internal/socket/connection",
			"server/internal/socket/output",
			"server/internal/remote/relay", "server/internal/monitoring/stats",
		},
		outside: []string{"go.uber.org/zap"},
	},
	"server/internal/monitoring/clientlist": {
		inside: []string{
			"fsm", "internal/redis/acl", "internal/redis/resp", "server/internal/commands",
			"server/internal/socket/connection", "server/internal/syntax",
		},
		outside: []string{"github.com/tidwall/redcon"},
	},
	"server/internal/commands": {
		inside: []string{
			"internal/redis/replication", "server/internal/remote/replicas",
			"internal/cluster/alarm", "internal/redis/saving",
			"fsm", "internal/cluster/nodeinfo", "internal/command", "internal/numeric/histogram",
			"internal/redis/acl", "internal/redis/glob", "internal/redis/resp", "internal/redis/slots",
			"internal/script", "internal/shard", "internal/storage/atomicfile", "internal/system/await",
			"internal/system/failpoint", "internal/system/memory", "server/internal/admission/access",
			"server/internal/keywatch/blocking", "server/internal/messaging/broker", "server/internal/memory/budget",
			"server/internal/monitoring/clientlist", "server/internal/socket/connection",
			"server/internal/memory/cursors", "internal/search", "server/internal/admission/emulation",
			"server/internal/monitoring/latency", "server/internal/remote/migrate",
			"server/internal/monitoring/monitor", "server/internal/socket/output", "server/internal/params",
			"server/internal/admission/pause", "server/internal/messaging/pubsub",
			"server/internal/monitoring/recorder", "server/internal/remote/relay",
			"server/internal/monitoring/slowlog", "server/internal/remote/source", "server/internal/monitoring/stats",
			"server/internal/syntax", "server/internal/remote/topology", "server/internal/keywatch/tracking",
			"internal/system/cpu", "internal/system/network", "server/internal/monitoring/hotkeys",
			"internal/redis/peer",
		},
		outside: []string{"go.uber.org/zap"},
	},
	"server/internal/admission/emulation": {
		inside: []string{
			"internal/command", "internal/redis/resp", "internal/shard/link", "server/internal/commands",
			"server/internal/messaging/pubsub",
		},
	},
	"server/internal/admission/protected": {
		inside: []string{
			"internal/redis/resp", "server/internal/admission/access", "server/internal/remote/relay",
		},
	},
	"server/internal/monitoring/recorder": {
		inside: []string{
			"fsm", "internal/cluster/nodeinfo", "internal/command", "internal/redis/resp",
			"server/internal/commands", "server/internal/socket/connection", "server/internal/monitoring/latency",
			"server/internal/monitoring/monitor", "server/internal/params", "server/internal/monitoring/slowlog",
			"server/internal/monitoring/hotkeys", "internal/numeric/histogram",
			"server/internal/monitoring/stats", "server/internal/monitoring/auditlog",
		},
	},
	"server/internal/remote/source": {
		inside: []string{
			"fsm", "internal/command", "internal/interop/follow", "internal/redis/resp",
			"server/internal/admission/emulation", "server/internal/params", "server/internal/syntax",
			"internal/system/dial", "internal/system/network",
		},
		outside: []string{"go.uber.org/zap"},
	},
	"server/internal/admission/access": {inside: []string{
		"fsm", "internal/redis/acl", "internal/system/await", "internal/command", "internal/cluster/nodeinfo",
		"internal/redis/resp", "server/internal/monitoring/auditlog", "internal/system/osenv",
	}, outside: []string{"go.uber.org/zap"}},
	"server/internal/monitoring/auditlog": {outside: []string{"go.uber.org/zap"}},
	"server/internal/remote/migrate": {inside: []string{
		"internal/redis/peer", "internal/command", "internal/system/dial", "internal/redis/resp",
		"server/internal/syntax", "internal/system/network",
	}},
	"server/internal/messaging/mirror": {inside: []string{
		"internal/redis/peer", "internal/system/await", "internal/cluster/gate", "internal/redis/resp",
		"internal/shard", "server/internal/socket/connection", "server/internal/messaging/pubsub",
		"server/internal/remote/relay", "fsm", "internal/redis/slots",
	}},
	"server/internal/monitoring/hotkeys": {inside: []string{
		"fsm", "internal/command", "internal/redis/resp", "internal/redis/slots", "internal/system/cpu",
		"server/internal/syntax",
	}},
	"server/internal/monitoring/monitor": {inside: []string{
		"internal/system/await", "server/internal/socket/connection", "server/internal/remote/relay", "internal/shard",
	}},
	"server/internal/socket/output": {inside: []string{
		"internal/cluster/nodeinfo", "internal/command", "internal/redis/resp", "server/internal/socket/connection",
		"server/internal/memory/quota",
	}},
	"server/internal/params": {inside: []string{
		"internal/redis/replication",
		"fsm", "internal/storage/atomicfile", "internal/command", "internal/redis/conffile",
		"internal/redis/glob", "internal/cluster/nodeinfo", "internal/redis/resp", "internal/redis/words",
		"server/internal/socket/connection", "server/internal/syntax", "internal/system/await",
	}, outside: []string{"go.uber.org/zap"}},
	"server/internal/admission/pause": {inside: []string{"server/internal/socket/connection"}},
	"server/internal/memory/quota": {inside: []string{
		"internal/cluster/nodeinfo", "fsm", "internal/command", "internal/redis/resp",
		"server/internal/socket/connection",
	}},
	"server/internal/remote/relay": {inside: []string{
		"internal/redis/resp", "internal/redis/peer", "internal/shard", "server/internal/admission/access",
		"internal/redis/acl",
		"server/internal/socket/connection", "server/internal/messaging/pubsub", "server/internal/keywatch/tracking",
	}},
	"server/internal/monitoring/stats": {inside: []string{
		"fsm", "internal/system/await", "internal/numeric/histogram", "server/internal/socket/connection",
	}},
	"server/internal/syntax": {inside: []string{"internal/redis/resp"}},
	"server/internal/remote/topology": {inside: []string{
		"fsm", "internal/system/await", "internal/cluster/nodeinfo", "internal/redis/resp", "internal/shard",
		"internal/redis/slots", "server/internal/remote/relay", "server/internal/syntax",
		"internal/system/network",
	}},
	"server/internal/keywatch/absentkeys": {inside: []string{"fsm", "internal/redis/slots"}},
	"server/internal/keywatch/blocking": {inside: []string{
		"fsm", "internal/redis/acl", "internal/system/await", "internal/command", "internal/cluster/nodeinfo",
		"internal/redis/resp", "server/internal/socket/connection",
	}, outside: []string{"go.uber.org/zap"}},
	"server/internal/socket/connection": {inside: []string{
		"internal/redis/words", "wire", "internal/system/network",
	},
		outside: []string{"golang.org/x/sys", "go.uber.org/zap"}},
	"server/internal/keywatch/contention": {outside: []string{"github.com/cespare/xxhash/v2"}},
	"server/internal/memory/cursors": {inside: []string{
		"internal/redis/resp", "internal/search", "server/internal/socket/connection",
	}},
	"server/internal/monitoring/latency": {inside: []string{"internal/cluster/nodeinfo"}},
	"server/internal/monitoring/slowlog": {},
	"internal/system/poller": {inside: []string{"internal/system/scheduling"},
		outside: []string{"golang.org/x/sys"}},
	"server/internal/messaging/pubsub": {inside: []string{
		"internal/command/census", "internal/redis/glob", "internal/redis/resp",
	}},
	"server/internal/keywatch/tracking": {inside: []string{
		"fsm", "internal/system/await", "internal/redis/resp", "internal/redis/slots",
	}},

	"server/internal/clientstate": {
		inside: []string{
			"fsm", "internal/cluster/nodeinfo", "internal/command", "internal/redis/acl", "internal/redis/resp",
			"internal/shard", "internal/shard/link", "internal/shard/router", "internal/system/await",
			"server/internal/admission/access", "server/internal/admission/emulation", "server/internal/backend",
			"server/internal/commands", "server/internal/commands/dump", "server/internal/execute",
			"server/internal/keywatch/tracking", "server/internal/memory/budget", "server/internal/memory/quota",
			"server/internal/messaging/broker", "server/internal/messaging/mirror",
			"server/internal/messaging/pubsub", "server/internal/monitoring/clientlist",
			"server/internal/remote/relay", "server/internal/socket/connection", "server/internal/socket/output",
			"server/internal/syntax", "server/internal/transaction", "wire",
		},
		outside: []string{"go.uber.org/zap"},
	},
	"server/internal/transaction": {
		inside: []string{
			"fsm", "internal/command", "internal/redis/acl", "internal/redis/resp",
			"server/internal/admission/access", "server/internal/backend", "server/internal/commands",
			"server/internal/commands/hello", "server/internal/execute", "server/internal/keywatch/absentkeys",
			"server/internal/keywatch/contention", "server/internal/socket/connection",
		},
	},
	"server/internal/remote/handback": {
		inside: []string{
			"internal/cluster/nodeinfo", "internal/redis/resp", "internal/system/await",
			"server/internal/admission/access", "server/internal/clientstate", "server/internal/commands",
			"server/internal/messaging/broker", "server/internal/messaging/pubsub", "server/internal/remote/relay",
			"server/internal/socket/connection",
		},
		outside: []string{"github.com/tidwall/redcon"},
	},
	"server/internal/remote/proxied": {
		inside: []string{
			"fsm", "internal/cluster/nodeinfo", "internal/redis/resp", "internal/shard/link", "internal/shard/router",
			"server/internal/admission/emulation", "server/internal/backend", "server/internal/clientstate",
			"server/internal/execute", "server/internal/keywatch/blocking", "server/internal/keywatch/tracking",
			"server/internal/messaging/broker", "server/internal/messaging/mirror",
			"server/internal/monitoring/clientlist", "server/internal/syntax",
		},
	},
	"server/internal/execute": {
		inside: []string{
			"internal/redis/unit",
			"internal/system/lastknown",
			"fsm", "internal/cluster/nodeinfo", "internal/command", "internal/redis/resp",
			"internal/system/failpoint", "server/internal/admission/access", "server/internal/commands",
			"server/internal/socket/connection", "server/internal/memory/cursors", "server/internal/memory/quota",
			"server/internal/monitoring/recorder", "server/internal/syntax", "server/internal/keywatch/tracking",
			"server/internal/monitoring/auditlog", "server/internal/monitoring/stats",
		},
		outside: []string{"go.uber.org/zap"},
	},
	"server/internal/backend": {
		inside: []string{
			"fsm", "internal/cluster/nodeinfo", "internal/command", "internal/redis/acl", "internal/redis/resp",
			"internal/redis/slots", "internal/shard", "server/internal/admission/access", "server/internal/commands",
			"server/internal/execute", "server/internal/remote/relay", "server/internal/syntax",
			"server/internal/remote/topology",
		},
		outside: []string{"go.uber.org/zap"},
	},

	".": {inside: []string{
		"fsm", "internal/archive", "internal/archive/objectstore", "internal/command", "internal/redis/glob",
		"internal/node", "internal/cluster/nodeinfo", "internal/redis/resp", "internal/shard",
		"internal/redis/slots", "raftnode", "wire", "internal/system/osenv",
	}, outside: []string{"go.uber.org/zap"}},
	"fsm": {inside: []string{
		"internal/redis/unit",
		"internal/redis/replication", "internal/redis/rdb",
		"internal/datatype", "internal/storage/engine", "internal/system/failpoint", "internal/redis/resp",
		"internal/system/scheduling", "internal/search/index", "internal/redis/slots", "internal/storage/tablefs",
		"internal/system/await",
	}, outside: anything,
		denied: append([]string{"go.etcd.io/raft/v3", "github.com/tidwall/redcon"}, impure...)},
	"raftnode": {inside: []string{
		"internal/system/cpu",
		"internal/cluster/protection", "internal/storage/atomicfile", "internal/system/await",
		"internal/system/clock", "internal/system/dial", "internal/storage/engine", "internal/system/failpoint",
		"internal/cluster/healing", "internal/numeric/histogram", "internal/system/memory",
		"internal/system/scheduling", "internal/storage/tablefs", "snapshot", "wire", "internal/system/network",
	}, outside: anything,
		denied: []string{"github.com/tidwall/redcon"}},
	"snapshot": {inside: []string{"internal/storage/atomicfile", "internal/system/failpoint"},
		outside: []string{pebble + "/vfs"}},
	"wire": {inside: []string{"internal/system/await"}, outside: []string{"go.uber.org/zap"}},

	"internal/node": {inside: []string{
		"internal/redis/unit",
		"internal/cluster/alarm", "internal/system/lastknown", "internal/storage/bulk", "internal/storage/tablefs",
		"internal/cluster/protection", "internal/redis/peer", "fsm", "internal/archive",
		"internal/archive/objectstore", "internal/storage/atomicfile", "internal/system/await",
		"internal/system/clock", "internal/command", "internal/system/dial", "internal/storage/engine",
		"internal/system/failpoint", "internal/numeric/histogram", "internal/system/memory",
		"internal/cluster/healing", "internal/system/dirrequest", "internal/cluster/nodeinfo",
		"internal/system/predecessor", "internal/redis/resp", "internal/system/scheduling", "internal/shard",
		"internal/redis/slots", "raftnode", "snapshot", "wire", "internal/system/network",
		"internal/system/osenv",
	}, outside: anything, denied: []string{"github.com/tidwall/redcon"}},
	"internal/command": {inside: []string{
		"internal/redis/unit",
		"internal/redis/replication",
		"fsm", "internal/redis/acl", "internal/datatype", "internal/numeric/detmath", "internal/numeric/geo",
		"internal/redis/glob", "internal/redis/rdb", "internal/redis/resp", "internal/script", "internal/search",
		"internal/shard", "internal/redis/slots",
	},
		outside: anything, denied: append([]string{pebble, "github.com/tidwall/redcon"}, impure...)},
	"internal/command/following": {
		inside: []string{"fsm", "internal/datatype/registry", "internal/redis/rdb", "internal/redis/resp"},
		denied: impure,
	},
	"internal/redis/acl": {inside: []string{"internal/redis/glob"},
		outside: []string{"github.com/tidwall/btree"}, denied: impure},
	"internal/interop/aof": {inside: []string{
		"fsm", "internal/command", "internal/storage/engine", "internal/redis/rdb", "internal/interop/rebuild",
		"internal/redis/resp", "internal/search/index", "internal/redis/words", "raftnode", "internal/system/memory",
	}, outside: []string{pebble + "/vfs"}},
	"internal/archive": {inside: []string{
		"internal/storage/atomicfile", "internal/archive/objectstore", "raftnode", "internal/system/await",
	}, outside: []string{
		"filippo.io/age", "github.com/klauspost/compress", pebble + "/vfs", "go.etcd.io/raft/v3/raftpb",
		"golang.org/x/sync",
	}},
	"internal/archive/objectstore": {inside: []string{"internal/storage/atomicfile", "internal/system/await"},
		outside: []string{"github.com/minio/minio-go/v7", pebble + "/vfs"}},
	"internal/archive/s3model": {},
	"internal/operator/credential": {inside: []string{
		"internal/redis/acl", "internal/command", "internal/redis/redisreply", "wire", "internal/system/network",
	}, outside: []string{"github.com/gomodule/redigo"}},
	"internal/redis/peer":       {inside: []string{"internal/redis/resp"}},
	"internal/redis/redisreply": {outside: []string{"github.com/gomodule/redigo"}},
	"internal/interop/compare": {inside: []string{
		"fsm", "internal/system/await", "internal/datatype/bloomtype", "internal/redis/rdb",
		"internal/datatype/suggesttype", "internal/redis/redisreply", "internal/interop/remote",
	}, outside: []string{"github.com/cespare/xxhash/v2", "github.com/gomodule/redigo"}},
	"internal/interop/export": {inside: []string{
		"fsm", "internal/command", "internal/datatype/bloomtype", "internal/redis/rdb", "internal/interop/rebuild",
		"internal/redis/redisreply", "internal/interop/remote",
	}, outside: []string{"github.com/gomodule/redigo"}},
	"internal/interop/rebuild": {inside: []string{
		"internal/datatype/bloomtype", "internal/datatype/suggesttype", "internal/redis/rdb",
	}},
	"internal/interop/remote": {inside: []string{"fsm", "internal/redis/redisreply"},
		outside: []string{"github.com/gomodule/redigo"}},
	"internal/interop/redisconf": {inside: []string{
		"internal/redis/acl", "internal/command", "internal/redis/conffile", "internal/redis/words", "server",
		"internal/redis/saving",
	}},
	"internal/storage/atomicfile": {outside: []string{pebble + "/vfs"}},
	"internal/system/await":       {},
	"internal/system/clock": {inside: []string{"internal/system/failpoint"},
		outside: []string{"golang.org/x/sys"}},
	"internal/redis/conffile": {inside: []string{"internal/redis/words"}, outside: []string{"golang.org/x/text"}},
	"internal/datatype": {inside: []string{
		"internal/redis/replication",
		"internal/numeric/detmath", "internal/redis/rdb", "internal/redis/resp",
	}, outside: []string{"github.com/cespare/xxhash/v2"}, denied: impure},
	"internal/datatype/suggesttype": {inside: []string{
		"internal/datatype", "internal/redis/rdb", "internal/redis/resp", "internal/search/text", "internal/search/top",
	}, denied: impure},
	"internal/numeric/detmath": {denied: impure},
	"internal/storage/damage":  {},
	"internal/system/console": {inside: []string{
		"internal/system/process",
	}, outside: []string{"github.com/schollz/progressbar/v3", "golang.org/x/term"}},
	"internal/system/gctune":   {inside: []string{"internal/system/await", "internal/system/memory"}},
	"internal/operator/moment": {},
	"internal/system/sizes":    {},
	"internal/system/fault":    {},
	"internal/operator/advice": {inside: []string{
		".", "internal/cluster/nodeinfo", "internal/redis/redisreply", "raftnode", "snapshot",
	}},
	"internal/system/dial": {inside: []string{
		"internal/system/network",
	}},
	"internal/system/predecessor": {},
	"internal/operator/kube":      {},
	"internal/system/dirrequest":  {inside: []string{"internal/system/await", "internal/system/predecessor"}},
	"internal/storage/engine":     {inside: []string{"internal/system/await"}, outside: []string{pebble}},
	"internal/system/failpoint":   {},
	"internal/interop/follow": {inside: []string{
		"internal/redis/replication",
		"fsm", "internal/system/await", "internal/command", "internal/system/dial", "internal/cluster/nodeinfo",
		"internal/redis/rdb", "internal/interop/rebuild", "internal/redis/redisreply", "internal/redis/resp",
	},
		outside: []string{"github.com/gomodule/redigo", "go.uber.org/zap", "golang.org/x/sync"}},
	"internal/cluster/gate":      {},
	"internal/numeric/geo":       {inside: []string{"internal/numeric/detmath"}, denied: impure},
	"internal/redis/glob":        {},
	"internal/cluster/healing":   {},
	"internal/cluster/health":    {},
	"internal/cluster/history":   {},
	"internal/cluster/load":      {},
	"internal/system/cpu":        {},
	"internal/numeric/histogram": {},
	"internal/system/memory":     {outside: []string{"github.com/KimMachineGun/automemlimit"}},
	"internal/cluster/nodeinfo": {inside: []string{
		"internal/redis/unit",
		"internal/redis/replication",
		"fsm", "internal/cluster/healing", "internal/redis/resp"}},
	"internal/redis/replication": {inside: []string{"internal/redis/rdb"}, denied: impure},
	"internal/redis/rdb":         {denied: impure},
	"internal/cluster/phase":     {},
	"internal/release":           {},
	"internal/redis/resp":        {},
	"internal/redis/unit":        {inside: []string{"internal/redis/resp"}},
	"internal/system/scheduling": {inside: []string{"internal/system/await"}, outside: []string{
		pebble + "/vfs", "golang.org/x/sys",
	}},
	"internal/script": {inside: []string{"internal/numeric/detmath", "internal/redis/resp"}, denied: impure},
	"internal/shard": {inside: []string{"fsm", "internal/redis/resp", "internal/redis/slots"},
		denied: impure},
	"internal/shard/router": {inside: []string{
		"internal/redis/unit",
		"internal/cluster/nodeinfo", "internal/redis/peer", "fsm", "internal/system/await", "internal/command",
		"internal/datatype", "internal/redis/resp", "internal/shard", "internal/redis/slots",
	}},
	"internal/shard/keeper": {inside: []string{
		"fsm", "internal/cluster/nodeinfo", "internal/command", "internal/redis/resp", "internal/shard",
	}, outside: []string{"go.uber.org/zap"}},
	"internal/shard/trunk": {inside: []string{"internal/system/await"}},
	"internal/shard/mover": {inside: []string{
		"fsm", "internal/system/failpoint", "internal/redis/resp", "internal/shard", "internal/redis/slots",
		"internal/system/await",
	}, outside: []string{"go.uber.org/zap"}},

	"internal/cluster/protection": {},

	"internal/search": {inside: []string{
		"internal/datatype", "internal/numeric/detmath", "internal/numeric/geo", "internal/redis/resp",
	}, denied: impure,
		outside: []string{
			"github.com/blevesearch/snowballstem", "github.com/cespare/xxhash/v2", "github.com/x448/float16",
			"golang.org/x/sys/cpu",
		}},
	// Its functions of the calendar need package time.
	"internal/search/aggregate": {inside: []string{
		"internal/datatype", "internal/numeric/detmath", "internal/numeric/geo", "internal/redis/resp",
		"internal/search",
	}, denied: impure[1:]},

	"internal/interop/importer": {
		inside: []string{
			"internal/command", "internal/interop/aof", "internal/interop/rebuild", "internal/interop/remote",
			"internal/redis/rdb", "internal/redis/redisreply", "internal/redis/resp", "internal/system/console",
			"internal/system/process", "internal/system/memory",
		},
		outside: []string{"github.com/gomodule/redigo"},
	},
	"internal/operator/backup": {
		inside: []string{
			".", "internal/archive", "internal/operator/advice", "internal/operator/client",
			"internal/operator/location", "internal/operator/moment", "internal/redis/redisreply",
			"internal/redis/words", "internal/system/await", "internal/system/console", "internal/system/osenv",
		},
		outside: []string{"github.com/dustin/go-humanize", "github.com/gomodule/redigo"},
	},
	"internal/operator/client": {
		inside: []string{
			"internal/interop/remote", "internal/operator/credential", "internal/redis/redisreply",
			"internal/system/dial", "wire", "internal/system/console", "internal/system/osenv",
			"internal/node/inquiry", "internal/node/join", "raftnode/transport",
		},
		outside: []string{"github.com/gomodule/redigo"},
	},
	"internal/operator/location": {
		inside: []string{
			"internal/archive/objectstore", "internal/operator/advice", "internal/storage/atomicfile",
			"internal/system/osenv",
		},
	},
	"internal/operator/moving": {
		inside: []string{
			"internal/interop/compare", "internal/interop/export", "internal/interop/redisconf",
			"internal/interop/remote", "internal/operator/advice", "internal/operator/client",
			"internal/operator/location", "internal/redis/glob", "internal/redis/rdb", "internal/redis/redisreply",
			"internal/system/console", "internal/system/osenv",
		},
		outside: []string{"github.com/gomodule/redigo", "github.com/jedib0t/go-pretty"},
	},
	"internal/operator/restore": {
		inside: []string{
			".", "internal/archive", "internal/archive/objectstore", "internal/operator/backup",
			"internal/operator/moment", "internal/system/console", "internal/system/dirrequest",
			"internal/system/osenv", "internal/node/inquiry", "internal/operator/client", "internal/node/backup",
			"internal/node/datadir", "internal/node/lineage", "internal/node/oneline", "internal/node/recovery",
			"internal/cluster/nodeinfo", "internal/shard", "raftnode",
		},
		outside: []string{"github.com/dustin/go-humanize"},
	},
	"internal/system/lastknown": {},
	"internal/cluster/alarm": {inside: []string{
		"fsm", "internal/cluster/health", "internal/cluster/nodeinfo", "internal/command/following", "internal/shard",
	}, outside: []string{"go.uber.org/zap"}},
	"internal/operator/status": {
		inside: []string{
			"internal/cluster/alarm",
			"internal/archive", "internal/cluster/nodeinfo", "internal/command", "internal/operator/client",
			"internal/redis/redisreply", "internal/shard", "internal/system/dial", "internal/system/console",
		},
		outside: []string{"github.com/dustin/go-humanize", "github.com/gomodule/redigo",
			"github.com/jedib0t/go-pretty"},
	},
	"internal/system/privilege": {},
	"internal/redis/saving":     {inside: []string{"internal/system/await"}, outside: []string{"go.uber.org/zap"}},
	"internal/interop/redisdata": {
		inside: []string{
			"internal/interop", "internal/redis", "internal/storage/atomicfile", "internal/system/failpoint",
		},
		outside: []string{"go.uber.org/zap", pebble + "/vfs"},
	},
	"internal/operator/dropin": {
		inside: []string{
			".", "internal/interop", "internal/node/datadir", "internal/operator/advice", "internal/settings",
			"internal/system", "server", "fsm", "internal/command", "internal/node/recovery", "internal/redis/saving",
		},
		outside: []string{"github.com/dustin/go-humanize", "github.com/gomodule/redigo", "go.uber.org/zap"},
	},
	"internal/operator/daemon": {
		inside: []string{
			".", "internal/cluster/nodeinfo", "internal/command", "internal/operator/advice", "internal/settings",
			"internal/shard/link", "internal/storage/damage", "internal/system/await", "internal/system/dirrequest",
			"internal/system/predecessor", "metrics", "server", "web", "wire", "internal/system/console",
			"internal/system/network", "internal/system/osenv", "internal/operator/dropin", "internal/redis/resp",
			"internal/interop/redisconf", "internal/system/process",
		},
		outside: []string{"github.com/coreos/go-systemd", "go.uber.org/zap", "golang.org/x/sync"},
	},
	"internal/settings/dynamic": {
		inside: []string{"fsm", "internal/command", "internal/redis/replication", "internal/shard"},
	},
	"internal/cluster/metric": {inside: []string{"internal/cluster/nodeinfo"}},
	"internal/settings": {
		inside: []string{
			".", "internal/archive/objectstore", "internal/interop/redisconf", "internal/operator/advice",
			"internal/operator/client", "internal/operator/location", "internal/operator/moment",
			"internal/redis/conffile", "internal/redis/words", "internal/system/dial", "internal/system/memory",
			"server", "wire", "internal/system/osenv", "raftnode/transport",
		},
		outside: []string{"go.uber.org/zap"},
	},
	"internal/operator/rollout": {inside: []string{
		".", "internal/archive", "internal/operator/kube", "internal/node/lineage",
		"internal/archive/objectstore", "internal/operator/credential", "fsm", "internal/system/await",
		"internal/cluster/nodeinfo", "internal/redis/redisreply", "internal/shard", "internal/redis/slots",
		"raftnode", "internal/system/network", "internal/operator/client", "internal/settings", "internal/shard/link",
		"internal/cluster/history", "internal/node/inquiry",
	}, outside: []string{"github.com/gomodule/redigo"}},

	"internal/shard/admin": {inside: []string{
		"internal/cluster/nodeinfo", "fsm", "internal/redis/acl", "internal/system/await", "internal/command",
		"internal/redis/resp", "internal/redis/slots", "internal/shard",
	}, outside: []string{"go.uber.org/zap"}},

	"internal/shard/link": {inside: []string{
		"raftnode/transport", "fsm", "internal/system/await", "internal/system/dial", "internal/shard",
		"internal/redis/slots",
	}, outside: []string{"go.uber.org/zap", "golang.org/x/sync/singleflight"}},

	"internal/shard/restorepoint": {inside: []string{"internal/shard", "internal/redis/slots"}, denied: impure},
	"internal/shard/repair": {inside: []string{
		"fsm", "internal/system/await", "internal/shard", "internal/redis/slots",
	}, outside: []string{"go.uber.org/zap"}},

	"internal/shard/internal/history": {inside: []string{"internal/shard", "internal/redis/slots"}},

	"internal/system/network": {inside: []string{"internal/system/poller"}, outside: []string{"golang.org/x/sys"}},
	"internal/system/process": {inside: []string{"internal/system/gctune", "internal/system/scheduling"},
		outside: []string{"golang.org/x/sys"}},
	"internal/system/osenv": {
		inside:  []string{"internal/archive/objectstore", "internal/redis/saving", "internal/system"},
		outside: []string{pebble + "/vfs"},
	},

	"internal/redis/slots":     {denied: impure},
	"internal/storage/bulk":    {inside: []string{"internal/system/await"}, outside: []string{pebble + "/vfs"}},
	"internal/storage/tablefs": {inside: []string{"internal/system/scheduling"}, outside: []string{pebble + "/vfs"}},
	"internal/redis/words":     {},
}

// ruleOf returns the rule for dir and the directory for which it is declared: dir itself or its nearest
// parent with a rule.
func ruleOf(dir string) (top string, r rule, ok bool) {
	for top = dir; ; top = path.Dir(top) {
		r, ok = rules[top]
		if ok || !strings.Contains(top, "/") {
			return top, r, ok
		}
	}
}

var importChecks = []check{
	{"imports", checkImports, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\nimport \"redoubt/internal/command\"\n"},
			reason: "fsm/a.go:2 imports redoubt/internal/command",
			accept: map[string]string{
				"internal/command/a.go": "package command\nimport (\"redoubt/fsm\"; \"strings\"; \"math\")\n",
			},
		},
		{
			reject: map[string]string{"internal/command/a.go": "package command\nimport \"time\"\n"},
			reason: "internal/command/a.go:2 imports time",
			accept: map[string]string{
				"internal/command/a_test.go": "package command\nimport \"time\"\n",
				"server/a.go":                "package server\nimport \"time\"\n",
			},
		},
		{
			reject: map[string]string{"examples/a/a.go": "package main\nimport \"redoubt/internal/command\"\n"},
			reason: "examples/a/a.go:2 imports redoubt/internal/command",
			accept: map[string]string{
				"examples/a/a.go": "package main\nimport (\"redoubt\"; \"redoubt/server\"; \"redoubt/examples/b\"; \"time\")\n",
			},
		},
		{
			reject: map[string]string{
				"server/internal/messaging/pubsub/a.go": "package pubsub\nimport \"redoubt/internal/command\"\n",
			},
			reason: "server/internal/messaging/pubsub/a.go:2 imports redoubt/internal/command",
			accept: map[string]string{
				"server/a.go": "package server\nimport (\"redoubt/internal/command\"; \"redoubt/server/internal/messaging/pubsub\")\n",
			},
		},
		{
			reject: map[string]string{"snapshot/a.go": "package snapshot\nimport \"" + pebble + "\"\n"},
			reason: "snapshot/a.go:2 imports " + pebble,
			accept: map[string]string{
				"snapshot/a.go": "package snapshot\nimport \"" + pebble + "/vfs\"\n",
				"fsm/a.go":      "package fsm\nimport \"" + pebble + "\"\n",
			},
		},
		{
			reject: map[string]string{"extra/a.go": "package extra\n"},
			reason: "extra/a.go:1 is in a directory that has no import rule",
			accept: map[string]string{"test/suites/cluster/a.go": "package cluster\nimport \"redoubt/fsm\"\n"},
		},
	}},
	{"unused packages", checkUnusedPackages, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\n"},
			reason: "nothing imports redoubt/fsm",
			accept: map[string]string{
				"internal/redis/resp/a.go": "package resp\n",
				"cmd/redoubt/a.go":         "package main\nimport \"redoubt/internal/redis/resp\"\n",
			},
		},
	}},
	{"package comments", checkPackageComments, []example{
		{
			reject: map[string]string{
				"fsm/a.go":      "package fsm\n",
				"fsm/a_test.go": "// Package fsm applies the log.\npackage fsm\n",
			},
			reason: "fsm has no package comment",
			accept: map[string]string{
				"fsm/a.go":   "package fsm\n",
				"fsm/doc.go": "// Package fsm applies the log.\npackage fsm\n",
			},
		},
	}},
}

func checkImports(source tree) (problems []string) {
	for _, file := range source.goFiles {
		top, rule, ok := ruleOf(file.dir())
		if file.isTest() || top == "test" {
			continue
		}
		if !ok {
			problems = append(problems, file.place(file.syntax)+" is in a directory that has no import rule")
			continue
		}
		for _, spec := range file.syntax.Imports {
			name, _ := strconv.Unquote(spec.Path.Value)
			if !rule.allows(top, name) {
				problems = append(problems,
					fmt.Sprintf("%s imports %s: the rules of this directory do not allow it", file.place(spec), name))
			}
		}
	}
	return problems
}

func (r rule) allows(top, name string) bool {
	if under(name, r.denied) {
		return false
	}
	if name == module {
		return under(".", append([]string{top}, r.inside...))
	}
	if dir, ok := strings.CutPrefix(name, module+"/"); ok {
		return under(dir, slices.Concat([]string{top}, everywhere, r.inside)) ||
			under(top, []string{"server", "metrics"}) && under(dir, declarations)
	}
	first, _, _ := strings.Cut(name, "/")
	return !strings.Contains(first, ".") || under(name, r.outside)
}

// under reports whether a name is one of the paths or below one of them.
func under(name string, paths []string) bool {
	return slices.ContainsFunc(paths, func(p string) bool {
		return p == "" || name == p || strings.HasPrefix(name, p+"/")
	})
}

// checkUnusedPackages finds packages of the product that no other package imports.
func checkUnusedPackages(source tree) (problems []string) {
	imported := map[string]bool{}
	for _, file := range source.goFiles {
		for _, spec := range file.syntax.Imports {
			name, _ := strconv.Unquote(spec.Path.Value)
			imported[name] = true
		}
	}
	seen := map[string]bool{}
	for _, file := range source.goFiles {
		name := path.Join(module, file.dir())
		top, _, _ := strings.Cut(file.dir(), "/")
		if file.isTest() || top == "test" || file.syntax.Name.Name == "main" || imported[name] || seen[name] {
			continue
		}
		seen[name] = true
		problems = append(problems, "nothing imports "+name)
	}
	return problems
}

// checkPackageComments finds packages of which go doc would show no description.
func checkPackageComments(source tree) (problems []string) {
	described := map[string]bool{}
	for _, file := range source.goFiles {
		if !file.isTest() {
			described[file.dir()] = described[file.dir()] || file.syntax.Doc.Text() != ""
		}
	}
	for dir, ok := range described {
		if !ok {
			problems = append(problems, dir+" has no package comment")
		}
	}
	slices.Sort(problems)
	return problems
}
