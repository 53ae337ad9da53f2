package history

import (
	"bytes"
	"compress/zlib"
	"encoding/base32"
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"strings"
	"time"
)

// ChoiceLifetime is how long after its plan a node may start with a Choice.
const ChoiceLifetime = time.Hour

// ExpiryOf returns the value of Choice.Expires for a plan that is made at the given time.
func ExpiryOf(plannedAt time.Time) int64 { return plannedAt.Add(ChoiceLifetime).UnixMilli() }

// Choice is one row of a recovery plan: which copy of each shard to keep, and what that gives up. The operator passes
// it to all nodes as a token. The field names are short because they are part of the token.
type Choice struct {
	// Expires is the time after which a starting node ignores the choice, in Unix milliseconds. No later write is ever
	// given up.
	Expires      int64  `json:"e"`
	Installation string `json:"i,omitempty"` // nodes with another name ignore the choice
	// RenamedFrom, if not nil, is the former name of the same cluster. Such a choice has no Steps.
	RenamedFrom *string `json:"r,omitempty"`
	// At is set if all shards restore their archives to this time together, in Unix milliseconds.
	At    int64  `json:"t,omitempty"`
	Steps []Step `json:"s,omitempty"`
}

// Step is the part of a Choice that concerns one shard.
type Step struct {
	Shard  uint32 `json:"s"`
	Source Source `json:"f"`
	// Builder is the Raft address of the node that builds the new cluster, or of a serving member for InPlace. It is
	// "" for FromCluster.
	Builder string `json:"b,omitempty"`
	// Members must answer before anything is built. Unseen members did not answer the plan, and need not.
	Members       []string `json:"m"`
	Unseen        []string `json:"u,omitempty"`
	ArchiveUnseen bool     `json:"a,omitempty"`
	// Dissenters are the incarnations of the directories that InPlace discards.
	Dissenters []uint64 `json:"d,omitempty"`
	Consent    Consent  `json:"c"`
}

// IsDissenter reports whether the step discards a directory although its cluster continues.
func (s Step) IsDissenter(dir Copy) bool {
	return s.Source.Kind == InPlace && slices.Contains(s.Dissenters, dir.Incarnation)
}

// SourceKind says where the kept data comes from.
type SourceKind int

// The kinds of sources. All but InPlace bootstrap a new cluster.
const (
	FromDirectory SourceKind = iota + 1 // the builder's data directory
	FromCluster                         // whichever directory of a serving cluster is the newest once it has stopped
	FromArchive
	FromBackup
	InPlace // a serving cluster continues, and only the dissenters restart
)

// Source identifies the copy that a Step keeps.
type Source struct {
	Kind    SourceKind `json:"k"`
	Cluster uint64     `json:"c"`
	// Incarnation is that of the directory, or of a member of the serving cluster.
	Incarnation uint64 `json:"n,omitempty"`
	// Index and Time locate the restore point of an archive or a backup. For a directory they bound its last write
	// from below, because an election may append entries without making the choice stale.
	Index    uint64 `json:"i,omitempty"`
	Time     int64  `json:"t,omitempty"`
	Location string `json:"l,omitempty"` // of a backup
}

// IsIn reports whether a directory still holds a source of the kind FromDirectory, FromCluster or InPlace.
func (s Source) IsIn(c Copy) bool {
	isMember := s.Kind != FromDirectory && c.Defect == "" && slices.Contains(c.Incarnations, s.Incarnation)
	w := c.Newest()
	return c.Cluster == s.Cluster && (c.Incarnation == s.Incarnation || isMember) &&
		w.Index >= s.Index && (w.Time >= s.Time || w.Time == 0)
}

// Consent records what the operator has given up in favour of a cluster.
type Consent struct {
	// Choice is the ID of the Choice that has built the cluster, or 0 if no token has built it.
	Choice uint32 `json:"i,omitempty"`
	// Expires is that of the Choice, or of one planned when the cluster was built. It orders the two among others.
	Expires  int64    `json:"e,omitempty"`
	Replaces []uint64 `json:"r,omitempty"` // the clusters whose members the new one takes over
	GivenUp  []Bound  `json:"g,omitempty"`
	// Separate is set if the cluster was built from a copy, and leaves the original and its archive alone.
	Separate bool `json:"s,omitempty"`
	// RenamedFrom is the former name of the installation, which the archive may still show.
	RenamedFrom string `json:"n,omitempty"`
}

// Bound gives up the writes of a branch up to an index and a time.
type Bound struct {
	Branch
	Index uint64 `json:"i,omitempty"`
	Time  int64  `json:"t,omitempty"`
}

// Unbounded is the Index of a Bound whose branch is still taking writes.
const Unbounded = math.MaxInt64

// GiveUp extends the consent to a gap.
func (c *Consent) GiveUp(g Gap) {
	i := slices.IndexFunc(c.GivenUp, func(b Bound) bool { return b.Branch == g.Branch })
	if i < 0 {
		i = len(c.GivenUp)
		c.GivenUp = append(c.GivenUp, Bound{Branch: g.Branch})
	}
	b := &c.GivenUp[i]
	b.Index = max(b.Index, g.Until.Index)
	b.Time = max(b.Time, g.Until.Time)
}

// covers reports whether a gap was given up. An archive knows only an upper bound on the time of its last write, and
// may have received the rest of a named log since the plan.
func (c Consent) covers(g Gap, isArchive bool) bool {
	return slices.ContainsFunc(c.GivenUp, func(b Bound) bool {
		isInTime := g.Until.Time <= b.Time || isArchive && g.Until.Index == b.Index
		return b.Branch == g.Branch && g.Until.Index <= b.Index && isInTime
	})
}

// ID identifies the choice. It is never 0.
func (c Choice) ID() uint32 { return crc32.ChecksumIEEE(c.encode()) | 1 }

// StepFor returns the step in which the node with a directory takes part, or nil. Only the identity of the directory
// needs to be known.
func (c Choice) StepFor(dir Copy) *Step {
	if dir.Descent.Consent.Choice == c.ID() {
		return nil
	}
	for i, s := range c.Steps {
		isMember := slices.Contains(s.Members, dir.Holder.Addr)
		// The plan knows nothing of an unseen member's cluster, but cannot have meant the result of a later plan.
		isUnseen := slices.Contains(s.Unseen, dir.Holder.Addr) && dir.Descent.Consent.Expires <= c.Expires
		switch {
		case dir.Cluster == 0 && (isMember || isUnseen),
			s.Source.Kind != InPlace && isMember && dir.Parent.Cluster == 0, // it may have bootstrapped since the plan
			isMember && s.IsDissenter(dir),
			s.Source.Kind != InPlace && (isUnseen || slices.Contains(s.Consent.Replaces, dir.Cluster)):
			return &c.Steps[i]
		}
	}
	return nil
}

const (
	tokenPrefix = "r1-"
	// choiceBytesMax bounds the decompressed size of a token.
	choiceBytesMax = 1 << 20
)

// tokenEncoding needs no quoting in a shell, in YAML or in Helm's --set.
var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

func (c Choice) encode() []byte {
	encoded, _ := json.Marshal(c) // cannot fail: a choice has only plain fields
	return encoded
}

// Token encodes the choice as compressed JSON with a checksum.
func (c Choice) Token() string {
	var packed bytes.Buffer
	w, _ := zlib.NewWriterLevel(&packed, zlib.BestCompression) // the level is valid, and a Buffer does not fail
	_, _ = w.Write(c.encode())
	_ = w.Close()
	return tokenPrefix + tokenEncoding.EncodeToString(packed.Bytes())
}

var errToken = errors.New("the token is incomplete or mistyped: copy it whole from `redoubt recover --plan`")

// ParseToken is the inverse of Token.
func ParseToken(token string) (c Choice, _ error) {
	text, hasPrefix := strings.CutPrefix(strings.TrimSpace(token), tokenPrefix)
	packed, err := tokenEncoding.DecodeString(text)
	if err != nil || !hasPrefix {
		return c, errToken
	}
	r, err := zlib.NewReader(bytes.NewReader(packed))
	if err != nil {
		return c, errToken
	}
	encoded, err := io.ReadAll(io.LimitReader(r, choiceBytesMax))
	if err != nil || json.Unmarshal(encoded, &c) != nil {
		return Choice{}, errToken
	}
	return c, nil
}
