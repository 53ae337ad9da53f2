package admin

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/redis/acl"
	"redoubt/internal/shard"
)

// common holds the users and settings that all shards share. It is immutable.
type common struct {
	Users    []shard.User
	Settings shard.Settings
	Version  uint32 // the cluster version; not part of the digest

	digest       []byte
	usersVersion uint64
}

// commonCache caches a node's common state, whose digest is requested far more often than it changes.
type commonCache struct {
	mu   sync.Mutex
	last *common
}

// of returns a node's common state. openDefault supplies the rules for an unmodified default user, which has no row.
func (c *commonCache) of(node Node, openDefault []byte) *common {
	c.mu.Lock()
	defer c.mu.Unlock()
	users, all := node.Users(), node.Settings()
	next := &common{Settings: shard.CommonSettings(all), Version: all.Version, usersVersion: users.Version}
	if l := c.last; l != nil && l.usersVersion == next.usersVersion && l.Settings == next.Settings &&
		l.Version == next.Version {
		return l
	}
	next.Users = []shard.User{{Name: []byte(acl.DefaultName), Rules: openDefault}}
	for _, row := range users.Rows() {
		if row.Name == acl.DefaultName {
			next.Users[0] = userOf(row)
		} else {
			next.Users = append(next.Users, userOf(row))
		}
	}
	sum := sha256.Sum256(encode(common{Users: next.Users, Settings: next.Settings}))
	next.digest, c.last = sum[:], next
	return next
}

func userOf(row fsm.UserRow) shard.User {
	return shard.User{Name: []byte(row.Name), Born: row.Born, Rules: row.Rules}
}

// stepTo returns the step that turns c into the state of the home shard.
func (c *common) stepTo(home *common, copied uint64) *shard.Copy {
	step := &shard.Copy{After: copied, Users: c.usersVersion, Settings: home.Settings, Version: home.Version}
	unmatched := make(map[string]shard.User, len(c.Users))
	for _, u := range c.Users {
		unmatched[string(u.Name)] = u
	}
	for _, u := range home.Users {
		if own, found := unmatched[string(u.Name)]; !found || own.Born != u.Born || !bytes.Equal(own.Rules, u.Rules) {
			step.Changes = append(step.Changes, u)
		}
		delete(unmatched, string(u.Name))
	}
	for _, u := range unmatched {
		step.Changes = append(step.Changes, shard.User{Name: u.Name})
	}
	return step
}

func encode(message any) []byte {
	text, _ := json.Marshal(message) // cannot fail: the messages have only plain fields
	return text
}
