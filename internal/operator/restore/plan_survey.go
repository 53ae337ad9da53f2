package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"redoubt"
	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/oneline"
	"redoubt/internal/operator/client"
	"redoubt/internal/shard"
	"redoubt/internal/system/osenv"
)

// archiveTimeout bounds the wait for an archive, which may have been lost together with the majority.
const archiveTimeout = 20 * time.Second

// Site says where to look for the copies of a cluster.
type Site struct {
	Env    *osenv.Env
	Config redoubt.Config
	Nodes  client.Inquirer
	// IsRemote is set if the operator has named a node, so that the local settings may describe none.
	IsRemote bool
	// RaftAddr is the local node's address. If no setting states it, the address in its directory takes precedence.
	RaftAddr       string
	StatesRaftAddr bool
}

// scene is everything that a survey has found.
type scene struct {
	installation string
	shards       []*shardScene // ordered by number
	// contact is the Raft address of the node that the operator has named, or of the local one.
	contact string
	// strangers are the nodes of other installations that have answered.
	strangers []inquiry.Answer
	// archiveFault says why the archive was not read, or is "".
	archiveFault string
	archives     []lineage.Archive
	// former are the shards that have an archive, but neither a node that answers nor a place in the shard map.
	former    []*shardScene
	archiveAt string // according to the nodes
}

// shardScene holds the copies of one Raft group.
type shardScene struct {
	id      uint32            // 0 if unknown
	members []member          // empty if no node of the shard answers
	unseen  map[string]string // the reason, by Raft address
	archive lineage.Archive   // zero if there is none
	// foreign is set instead of archive if that belongs to another installation.
	foreign lineage.Archive
	// listed holds the Raft addresses that the shard maps of the running nodes have for the shard.
	listed []string
	// renamedFrom is the former name of the installation, if the operator has confirmed a new one.
	renamedFrom string
}

// member is a node that has answered, or the local directory.
type member struct {
	inquiry.Answer
	data      history.Copy
	isStopped bool
}

func newMember(a inquiry.Answer) member { return member{Answer: a, data: a.Data()} }

// serves reports whether the node belongs to a cluster that can take writes.
func (m member) serves() bool {
	return m.State == inquiry.Member && m.Leader != 0 && m.data.Defect == "" && !m.data.Contradicted
}

// isCopy reports whether the directory has run under another installation name.
func (m member) isCopy() bool { return m.data.IsCopyIn(m.Installation) }

func (m member) isInitial() bool {
	return slices.Contains(slices.Collect(maps.Values(m.Founders)), m.RaftAddr)
}

// peers returns the addresses of the other members that the node's data lists.
func (m member) peers() (addrs []string) {
	for _, peer := range m.Roster().Members {
		if peer.ID != m.data.Holder.Node && peer.RaftAddr != "" {
			addrs = append(addrs, peer.RaftAddr)
		}
	}
	if m.Claimant != "" {
		addrs = append(addrs, m.Claimant)
	}
	if halt := m.data.Halt; halt != nil { // a sole voter that has started over does not list its former peers
		for _, l := range halt.Losses {
			if l.Holder.Node != 0 && l.Holder.Addr != m.RaftAddr {
				addrs = append(addrs, l.Holder.Addr)
			}
		}
	}
	return addrs
}

// group returns the addresses that the node's data or settings place in its shard, including its own.
func (m member) group() []string {
	return slices.AppendSeq(append(m.peers(), m.RaftAddr), maps.Values(m.Founders))
}

func (m member) listsAny(addrs []string) bool {
	return slices.ContainsFunc(m.group(), func(addr string) bool { return slices.Contains(addrs, addr) })
}

// surveyor finds the copies by following every address that it learns of.
type surveyor struct {
	Site
	scene
	members map[string]member // by the address that the node advertises
	asked   map[string]string // why an address has given no usable answer, or "" if it has
}

// survey asks all nodes and reads the archive.
func (site Site) survey(ctx context.Context) (*scene, error) {
	s := &surveyor{Site: site, members: map[string]member{}, asked: map[string]string{}}
	s.installation = site.Config.Installation
	s.readArchives(ctx) // first, so that it is not ahead of the nodes that ship to it
	first := site.Nodes.AskContact(ctx)
	if first.State == inquiry.Silent && site.StatesRaftAddr && !site.IsRemote { // a login may wait for a leader
		first = site.Nodes.AskPeerPorts(ctx, []string{site.RaftAddr})[0]
	}
	s.setContact(first)
	s.add(site.Nodes.AskClientPorts(ctx, site.Config.Join)...)
	s.askKnown(ctx)
	if local := s.describeStopped(); local != nil {
		s.addLocal(*local)
		s.askKnown(ctx)
	}
	if len(s.members) == 0 {
		return nil, site.noDataError(first)
	}
	s.group()
	return &s.scene, ctx.Err()
}

// noDataError explains an empty survey by the answer of the first node that it asked.
func (site Site) noDataError(first inquiry.Answer) error {
	switch {
	case errors.Is(first.Err, join.ErrNoLogin):
		return fmt.Errorf("%s rejects the login: pass a client password with --password-file, or the "+
			"cluster secret with --cluster-secret-file", first.Addr)
	case errors.Is(first.Err, join.ErrOtherSecret):
		return fmt.Errorf("%s rejects the login: pass its cluster secret with --cluster-secret-file", first.Addr)
	}
	return fmt.Errorf("neither a node nor %s shows any data. Start the nodes, even on empty directories, "+
		"and run this command with the settings and secrets of one of them: %s is %s: %w", site.Config.DataDir,
		first.Addr, first.State, cmp.Or(first.Err, errors.New("it is opening its data")))
}

func (s *surveyor) setContact(a inquiry.Answer) {
	if isUsable(a) {
		s.installation = a.Installation
		s.contact = a.RaftAddr
		s.asked[a.RaftAddr] = ""
		s.add(a)
	}
}

func (s *surveyor) readArchives(ctx context.Context) {
	if s.Config.Archive == "" {
		return
	}
	var err error
	s.archives, err = readArchives(ctx, s.Env, s.Config)
	if err != nil {
		s.archiveFault = fmt.Sprintf("%s cannot be read: %v", s.Config.Archive, oneline.Error(err))
	} else if len(s.archives) == 0 { // its volume may not be mounted
		s.archiveFault = s.Config.Archive + " is empty"
	}
}

func readArchives(ctx context.Context, env *osenv.Env, cfg redoubt.Config) ([]lineage.Archive, error) {
	ctx, cancel := context.WithTimeout(ctx, archiveTimeout)
	defer cancel()
	store, err := objectstore.Open(cfg.Archive, objectstore.S3Options{Endpoint: cfg.S3Endpoint, Region: cfg.S3Region})
	if err != nil {
		return nil, err
	}
	return lineage.ReadArchives(ctx, env.Mount(store))
}

// isUsable reports whether an answer describes the node's data.
func isUsable(a inquiry.Answer) bool {
	return slices.Contains([]inquiry.State{inquiry.Member, inquiry.Bootstrapping, inquiry.Empty, inquiry.Bad}, a.State)
}

func (s *surveyor) add(answers ...inquiry.Answer) {
	for _, a := range answers {
		why := ""
		switch {
		case a.State == inquiry.Loading:
			why = "it is opening its data"
		case !isUsable(a):
			why = fmt.Sprintf("%s: %v", a.State, cmp.Or(a.Err, errors.New("it runs an earlier release")))
		case a.Installation != s.installation:
			why = fmt.Sprintf("it belongs to the installation %q", a.Installation)
			s.strangers = append(s.strangers, a)
		default:
			s.members[a.RaftAddr] = newMember(a)
		}
		if !a.ClientPort {
			s.asked[a.Addr] = why
		}
	}
}

// askKnown asks the Raft addresses that the settings, the archive and the answers name, until no new ones turn up.
func (s *surveyor) askKnown(ctx context.Context) {
	for {
		addrs := slices.Collect(maps.Values(s.Config.Cluster))
		for _, a := range s.archives {
			addrs = append(addrs, a.Lines.Heads().Members()...)
		}
		for _, m := range s.members {
			addrs = slices.AppendSeq(append(addrs, m.peers()...), maps.Values(m.Founders))
			addrs = append(addrs, m.Known...)
			addrs = append(addrs, slices.Concat(slices.Collect(maps.Values(m.Shards))...)...)
		}
		slices.Sort(addrs)
		addrs = slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool {
			_, wasAsked := s.asked[addr]
			return wasAsked
		})
		if len(addrs) == 0 {
			return
		}
		s.add(s.Nodes.AskPeerPorts(ctx, addrs)...)
	}
}

// describeStopped reads the local directory, unless its node is running. An empty one counts only if no node answers.
func (s *surveyor) describeStopped() *offline.Description {
	cfg := s.Config
	opts := offline.Options{FS: s.Env.FS, Boot: s.Env.Boot(), Rand: rand.Uint64, Root: cfg.DataDir}
	found, err := datadir.Inspect(opts.FS, opts.Root)
	isLocal := func(m member) bool {
		return m.RaftAddr == s.RaftAddr || m.data.Incarnation == found.Identity.Incarnation
	}
	if slices.ContainsFunc(slices.Collect(maps.Values(s.members)), isLocal) ||
		found.Identity.NodeID == 0 && (len(s.members) > 0 || s.IsRemote) {
		return nil
	}
	var d offline.Description
	if err == nil {
		err = keepOwner(cfg.DataDir, func() (err error) {
			d, err = offline.Describe(opts, found, false)
			return err
		})
	}
	if err != nil {
		fmt.Fprintf(s.Env.Stderr(), "Warning: %v\n", oneline.Error(err))
		return nil
	}
	return &d
}

// addLocal adds the stopped local node.
func (s *surveyor) addLocal(d offline.Description) {
	a := inquiry.Answer{State: inquiry.Bad, Membership: d.Membership, Founders: s.Config.Cluster, Copy: &d.Copy}
	a.RaftAddr = s.RaftAddr
	for _, m := range a.Roster().Members {
		if m.ID == d.Copy.Holder.Node && !s.StatesRaftAddr {
			a.RaftAddr = cmp.Or(m.RaftAddr, a.RaftAddr)
		}
	}
	if s.contact == "" { // the command may lack the settings of the node
		s.installation = cmp.Or(s.installation, d.Copy.Installation)
	}
	d.Copy.Installation = datadir.IdentityIn(s.Config.DataDir).NameIn(s.installation)
	a.Installation = s.installation
	a.Shard = uint32(shard.Home)
	d.Copy.Holder.Addr = a.RaftAddr
	s.contact = cmp.Or(s.contact, a.RaftAddr)
	if _, isTaken := s.members[a.RaftAddr]; !isTaken {
		s.members[a.RaftAddr] = member{Answer: a, data: d.Copy, isStopped: true}
		s.asked[a.RaftAddr] = ""
	}
}

// group assigns the members and the archives to shards.
func (s *surveyor) group() {
	for _, addr := range slices.Sorted(maps.Keys(s.members)) {
		m := s.members[addr]
		id := s.shardOf(m)
		sharesGroup := func(other member) bool { return m.listsAny(other.group()) }
		i := slices.IndexFunc(s.shards, func(sh *shardScene) bool {
			return sh.id == id && (id != 0 || slices.ContainsFunc(sh.members, sharesGroup))
		})
		if i < 0 {
			i = len(s.shards)
			s.shards = append(s.shards, &shardScene{id: id, unseen: map[string]string{}})
		}
		s.shards[i].members = append(s.shards[i].members, m)
		if m.ArchiveAt != "" && s.Config.Archive == "" {
			s.archiveAt = m.ArchiveAt
			s.archiveFault = fmt.Sprintf("pass --archive %s, as the nodes do", m.ArchiveAt)
		}
	}
	s.addSilentShards()
	slices.SortStableFunc(s.shards, func(a, b *shardScene) int { return cmp.Compare(a.id, b.id) })
	for _, sh := range slices.Concat(s.shards, s.former) {
		s.complete(sh)
	}
}

// addSilentShards adds the shards of which no node answers. A removed shard keeps its archive, so archives stand for
// present shards only if neither a node nor the home shard's archive knows better.
func (s *surveyor) addSilentShards() {
	find := func(id uint32) int {
		return slices.IndexFunc(s.shards, func(sh *shardScene) bool { return sh.id == id })
	}
	for _, m := range s.members {
		for id, addrs := range m.Shards {
			if find(id) < 0 {
				s.shards = append(s.shards, &shardScene{id: id, unseen: map[string]string{}})
			}
			sh := s.shards[find(id)]
			sh.listed = append(sh.listed, addrs...)
		}
	}
	hasMap := slices.ContainsFunc(slices.Collect(maps.Values(s.members)), s.knowsAllShards)
	for _, a := range s.archives {
		sh := &shardScene{id: a.Shard, unseen: map[string]string{}}
		switch {
		case find(a.Shard) >= 0, a.CheckOwner(s.installation, "") != nil:
		case hasMap, s.isRemovedInArchive(a):
			s.former = append(s.former, sh)
		default:
			s.shards = append(s.shards, sh)
		}
	}
}

// isRemovedInArchive reports whether every branch of the home shard's archive ends after a shard's removal.
func (s *scene) isRemovedInArchive(other lineage.Archive) bool {
	mayHaveShard := func(head archive.Outline) bool { return !head.HasRemoved(other.Shard, other.Lines) }
	return slices.ContainsFunc(s.archives, func(a lineage.Archive) bool {
		heads := a.Lines.Heads()
		return a.Shard == uint32(shard.Home) && len(heads) > 0 && !slices.ContainsFunc(heads, mayHaveShard)
	})
}

// knowsAllShards reports whether a node can tell which of the archived shards still exist. A home shard that serves
// without a map is the only one.
func (s *scene) knowsAllShards(m member) bool {
	isArchived := slices.ContainsFunc(s.archives, func(a lineage.Archive) bool { return a.Has(m.data.Cluster) })
	isServingHome := m.serves() && m.Shard == uint32(shard.Home)
	return isArchived && (m.Shards != nil || isServingHome)
}

// isSilent reports whether no node of the shard answers.
func (sh *shardScene) isSilent() bool { return len(sh.members) == 0 }

// isCopy reports whether the shard's directories have run under another installation name.
func (sh *shardScene) isCopy() bool { return !sh.isSilent() && sh.members[0].isCopy() }

// shardOf returns the number of a member's shard, or 0. A node that is not running does not know it.
func (s *surveyor) shardOf(m member) uint32 {
	if m.Shards != nil {
		return m.Shard
	}
	for _, other := range s.members {
		for id, addrs := range other.Shards {
			if m.listsAny(addrs) {
				return id
			}
		}
	}
	for _, a := range slices.Backward(s.archives) {
		if a.Has(m.data.Cluster) || m.listsAny(a.Lines.Heads().Members()) {
			return a.Shard
		}
	}
	return m.Shard
}

// complete orders a shard's members, attaches its archive, and finds out who is missing.
func (s *surveyor) complete(sh *shardScene) {
	rank := map[bool]int{true: 0, false: 1}
	slices.SortStableFunc(sh.members, func(a, b member) int { return rank[a.isInitial()] - rank[b.isInitial()] })
	for _, m := range sh.members {
		if !m.isCopy() {
			sh.renamedFrom = cmp.Or(sh.renamedFrom, m.data.RenamedFrom)
		}
	}
	isSeparate := func(m member) bool { return m.isCopy() || m.data.Descent.Consent.Separate }
	for _, a := range s.archives {
		isOwn := func(m member) bool { return !m.isCopy() && a.Has(m.data.Cluster) }
		switch {
		case a.Shard != sh.id:
		case a.CheckOwner(s.installation, sh.renamedFrom) != nil,
			slices.ContainsFunc(sh.members, isSeparate) && !slices.ContainsFunc(sh.members, isOwn):
			sh.foreign = a
		default:
			sh.archive = a
		}
	}
	expected := sh.archive.Lines.Heads().Members()
	if sh.isSilent() {
		expected = append(expected, sh.listed...)
	}
	for _, m := range sh.members {
		if !m.isCopy() {
			expected = append(expected, m.peers()...)
		}
	}
	for _, m := range sh.members { // the settings may list members that were removed long ago
		if len(expected) == 0 {
			expected = slices.Collect(maps.Values(m.Founders))
		}
	}
	for _, addr := range expected {
		if _, answers := s.members[addr]; !answers && s.asked[addr] != "" {
			sh.unseen[addr] = s.asked[addr]
		}
	}
}

// hasUnseenMajority reports whether the members that did not answer could elect a leader among themselves.
func (sh *shardScene) hasUnseenMajority() bool {
	groups := [][]string{sh.archive.Lines.Heads().Members()} // the members that answer may all be empty
	for _, m := range sh.members {
		var voters []string
		for _, v := range m.Roster().Members {
			if !v.Learner {
				voters = append(voters, v.RaftAddr)
			}
		}
		groups = append(groups, voters)
	}
	return slices.ContainsFunc(groups, func(voters []string) bool {
		total := len(voters)
		return len(slices.DeleteFunc(voters, func(addr string) bool { return sh.unseen[addr] == "" })) > total/2
	})
}
