package node

import (
	"encoding/json"
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/raftnode"
)

// commandSet describes the application's custom commands. Nodes exchange it as JSON when they connect.
type commandSet struct {
	Name   string   `json:"name,omitempty"` // Config.CommandSet
	Prints []string `json:"prints"`         // command.Table.Fingerprint of each version from 0 on
}

func commandSetOf(t *command.Table, name string) commandSet {
	p := commandSet{Name: name}
	for v := range t.Newest() + 1 {
		p.Prints = append(p.Prints, t.Fingerprint(name, v))
	}
	return p
}

func (p commandSet) encode() ([]byte, error) { return json.Marshal(p) }

// describeCommands returns the description and the compatibility check that the Raft group uses for custom commands.
func describeCommands(
	table *command.Table, name string, self uint64, settings func() fsm.Settings,
) (raftnode.Program, error) {
	own := commandSetOf(table, name)
	description, err := own.encode()
	return raftnode.Program{
		Description: description,
		Version:     table.Newest(),
		Admit: func(from uint64, description []byte) error {
			return own.admit(self, from, description, settings().Commands)
		},
	}, err
}

// admit returns an error if a peer's custom commands are incompatible with ours. They must match up to the older of the
// two versions, and the peer must support the version in use. from is 0 if the peer has not joined yet.
func (p commandSet) admit(self, from uint64, description []byte, used int64) error {
	var other commandSet
	peer := fmt.Sprintf("node %d", from)
	if from == 0 {
		peer = "the node that joins"
	}
	if len(description) == 0 { // the peer has no custom commands
		table, err := command.NewTable()
		if err != nil {
			return err
		}
		other = commandSetOf(table, "")
	} else if err := json.Unmarshal(description, &other); err != nil || len(other.Prints) == 0 {
		return fmt.Errorf("%s sends no valid description of its commands", peer)
	}
	v := min(len(p.Prints), len(other.Prints)) - 1
	switch {
	case p.Prints[v] != other.Prints[v]:
		return fmt.Errorf("the programs of node %d and %s have added different commands: version %d of them is %s %q "+
			"on node %d, and %s %q on %s. They would apply the same log differently: "+
			"all nodes of a cluster need the same Commands and CommandSet",
			self, peer, v, p.Prints[v], p.Name, self, other.Prints[v], other.Name, peer)
	case int64(len(other.Prints)-1) < used:
		return fmt.Errorf("%s: %w", peer, command.CommandsTooNew(used, uint32(len(other.Prints)-1)))
	}
	return nil
}
