package following

import (
	"encoding/binary"
)

// Step is one item of the replication stream of a Redis master that the cluster follows: a key of a full sync (a
// "copy"), a command, or a change of the replication state. In the log, a step is a head, which holds the fields in
// order as varints, followed by the arguments.
type Step struct {
	Kind StepKind
	// Joined makes the step atomic with the next one. If Joined is false, Offset is the master's offset after the step.
	Joined   bool
	Offset   int64
	DB       int   // the master's selected database, which may not exist here
	ExpireAt int64 // the key's wall-clock expiry time, or 0
	Args     [][]byte
}

// StepKind describes what a Step does, and what its arguments are. The numbers are part of the log.
type StepKind uint8

// The kinds.
const (
	StepNothing StepKind = iota // only advances the offset
	StepCommand                 // the arguments of a command
	StepKey                     // a key and its serialised value, or the first piece of that
	StepNewKey                  // as StepKey, for a key that the full sync has certainly not stored yet
	StepMore                    // a key and the next piece of its value
	StepLoss                    // the description of an item that was skipped
	StepResume                  // a Master, as JSON: its full sync is complete, or it resumes at the cluster's offset
	StepRestart                 // replication can continue only with a new full sync
)

// AppendHead appends the step's encoded head, which precedes its arguments in the log.
func (s *Step) AppendHead(dst []byte) []byte {
	joined := int64(0)
	if s.Joined {
		joined = 1
	}
	for _, n := range [...]int64{int64(s.Kind), joined, s.Offset, int64(s.DB), s.ExpireAt, int64(len(s.Args))} {
		dst = binary.AppendVarint(dst, n)
	}
	return dst
}

// stepArgs is the minimum argument count for each StepKind.
var stepArgs = [...]int64{
	StepCommand: 1,
	StepKey:     2,
	StepNewKey:  2,
	StepMore:    2,
	StepLoss:    1,
	StepResume:  1,
	StepRestart: 1,
}

// NextStep decodes the first step of some arguments. ok is false if there is none.
func NextStep(args [][]byte) (s Step, rest [][]byte, ok bool) {
	if len(args) == 0 {
		return s, nil, false
	}
	var n [6]int64
	head := args[0]
	for i := range n {
		size := 0
		n[i], size = binary.Varint(head)
		if size <= 0 {
			return s, nil, false
		}
		head = head[size:]
	}
	kind := n[0]
	db := n[3]
	count := n[5]
	if kind < 0 || kind >= int64(len(stepArgs)) || db < 0 || count < stepArgs[kind] || count >= int64(len(args)) {
		return s, nil, false
	}
	return Step{
		Kind:     StepKind(kind),
		Joined:   n[1] != 0,
		Offset:   n[2],
		DB:       int(db),
		ExpireAt: n[4],
		Args:     args[1 : 1+count : 1+count],
	}, args[1+count:], true
}

// ResumeStep returns the step that sets the replication id, the offset and the database of a master.
func ResumeStep(m Master) Step {
	return Step{Kind: StepResume, Offset: m.Offset, DB: m.DB, Args: [][]byte{asJSON(m)}}
}
