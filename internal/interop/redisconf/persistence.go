package redisconf

import (
	"cmp"
	"os"
	"path/filepath"

	"redoubt/internal/redis/saving"
)

// Persistence describes where and when Redis saves its data.
type Persistence struct {
	saving.Config
	// LoadTruncated accepts an append-only file whose last command is incomplete.
	LoadTruncated bool
	Address       string // the port, or else the Unix socket
	AsValkey      bool   // the program was invoked as valkey-server
}

// forPersistence holds the settings that persistence reads.
var forPersistence = setOf("aof-load-truncated appenddirname appendfilename appendonly dbfilename save")

// acceptPersistence gives a line its verdict if it is one of those that persistence reads.
func acceptPersistence(l *line) {
	if _, err := saving.ParseRules(l.Value()); l.key == "save" && err != nil {
		l.noEquivalent(err.Error())
	} else if forPersistence[l.key] {
		l.setVerdict(Same, "", "")
	}
}

func (c *converter) persistence() Persistence {
	p := Persistence{
		Config: saving.Config{
			Dir:        c.dir,
			DumpName:   c.value("dbfilename", "dump.rdb"),
			AppendDir:  c.value("appenddirname", "appendonlydir"),
			AppendName: c.value("appendfilename", "appendonly.aof"),
			AppendOnly: c.isYes("appendonly", "no"),
			Rules:      c.saveRules(),
		},
		LoadTruncated: c.isYes("aof-load-truncated", "yes"),
		Address:       c.value("port", "6379"),
		AsValkey:      filepath.Base(os.Args[0]) == "valkey-server",
	}
	if p.Address == "0" {
		p.Address = cmp.Or(c.value("unixsocket", ""), c.value("tls-port", ""))
	}
	return p
}

// saveRules accumulates the save lines. The first replaces the defaults, and an empty one removes all before it.
func (c *converter) saveRules() (rules saving.Rules) {
	found := false
	for _, l := range c.lines {
		more, err := saving.ParseRules(l.Value())
		if l.key != "save" || err != nil {
			continue
		}
		found = true
		rules = append(rules, more...)
		if more == nil {
			rules = nil
		}
	}
	if !found {
		return saving.DefaultRules
	}
	return rules
}
