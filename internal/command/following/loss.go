package following

import (
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/redis/casing"
)

// LossesNamed is the number of lost keys and commands that a Copy lists by name.
const LossesNamed = 20

// lose counts a key or a command of the source that could not be replicated.
func (c *Copy) lose(what string) {
	c.Lost++
	if len(c.Named) < LossesNamed {
		c.Named = append(c.Named, Printable(what))
	}
}

// CommandLoss describes a call that was skipped, by its name and what is usually its key.
func CommandLoss(db int, args [][]byte, why string) string {
	if len(args) > 1 {
		return fmt.Sprintf("%.40s %+.100q in database %d: %s",
			casing.ToUpper(string(clip(args[0], 40))), clip(args[1], 100), db, why)
	}
	return fmt.Sprintf("%.40s in database %d: %s", casing.ToUpper(string(clip(args[0], 40))), db, why)
}

// KeyLoss describes a key that was skipped.
func KeyLoss(db int, key []byte, why string) string {
	return fmt.Sprintf("key %+q in database %d: %s", clip(key, 100), db, why)
}

// NoSuchDB is why the keys of high databases are lost.
var NoSuchDB = fmt.Sprintf("there are only %d databases here", fsm.Databases)

func clip(b []byte, n int) []byte { return b[:min(len(b), n)] }
