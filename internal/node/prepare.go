package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"redoubt/internal/cluster/history"
	"redoubt/internal/command"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/rival"
	"redoubt/internal/node/start"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

// Prepare runs the startup protocol (see package start), locks the data directory and listens for peers. Until Load is
// called the node only relays clients to other nodes. It does not participate in Raft, so it neither votes nor
// acknowledges entries.
//
// An initial member without SelfHeal waits for at most RequestTimeout, and then returns an error describing what it was
// waiting for.
func Prepare(cfg Config) (*Node, error) {
	s := startup{given: cfg, isBounded: true}
	return s.prepare(context.Background())
}

// PrepareContext is like Prepare, but waits until ctx ends.
func PrepareContext(ctx context.Context, cfg Config) (*Node, error) {
	s := startup{given: cfg}
	return s.prepare(ctx)
}

// Join joins the cluster reachable at seeds, which are client addresses, and creates the new member's data directory.
// It does not listen on any port.
func Join(ctx context.Context, cfg Config, seeds []string) error {
	cfg.RaftAdvertise = cmp.Or(cfg.RaftAdvertise, cfg.Cluster[cfg.ID])
	cfg.ID = 0
	cfg.Cluster = nil
	cfg.Join = seeds
	s := startup{given: cfg, mustJoin: true}
	in, err := s.inspect(ctx)
	if err != nil || !in.MustRun {
		return err
	}
	s.cfg.RaftListener = newLateListener(s.cfg)
	peers, err := listenTCP(s.cfg)
	if err != nil {
		return err
	}
	err = s.run(ctx, in, peers)
	return errors.Join(err, peers.Close())
}

// startup connects package start to the configuration, parts of which are only known once that has run.
type startup struct {
	given     Config // as passed by the application
	cfg       Config // with defaults applied
	isBounded bool   // see start.Config
	mustJoin  bool   // even without seeds
}

func (s *startup) prepare(ctx context.Context) (*Node, error) {
	in, err := s.inspect(ctx)
	if err != nil {
		return nil, errors.Join(err, s.given.closeListener())
	}
	p := s.cfg.platform()
	if !in.MustRun {
		return prepareOn(p, s.cfg)
	}
	peers, err := listen(p, &s.cfg, len(s.cfg.Cluster) > 1 || len(s.cfg.Join) > 0 || in.HasPeers())
	if err != nil {
		return nil, oneline.Error(errors.Join(fmt.Errorf("listen for peers: %w", err), s.cfg.closeListener()))
	}
	s.cfg.listenLate = false
	p.listen = func(Config) (raftnode.Transport, error) { return peers, nil }
	var n *Node
	err = s.run(ctx, in, peers)
	if err == nil {
		n, err = prepareOn(p, s.cfg)
	}
	if err != nil {
		_ = peers.Close() // prepareOn may have closed the listener
	}
	return n, oneline.Error(err)
}

func (s *startup) inspect(ctx context.Context) (in start.Inspection, err error) {
	if err := s.given.reserveInitialMembers(false); err != nil {
		return in, err
	}
	if s.cfg, err = s.given.forStart(); err != nil {
		return in, err
	}
	s.cfg.loadRollover()
	cfg, err := s.config()
	if err != nil {
		return in, err
	}
	in, err = start.Inspect(ctx, cfg)
	s.cfg.renamedFrom = in.RenamedFrom
	if in.Recovers() && s.given.ID == 0 && s.given.Founder() { // the stored ID belongs to the cluster being replaced
		s.cfg.ID = s.given.initialMemberID()
		s.cfg.Cluster = s.given.Cluster
	}
	return in, err
}

// run runs the startup loop, and completes the configuration for opening the directory.
func (s *startup) run(ctx context.Context, in start.Inspection, peers raftnode.Transport) error {
	cfg, err := s.config()
	if err != nil {
		return err
	}
	outcome, err := start.Run(ctx, cfg, in, peers.(*transport.TCP))
	s.cfg.clusterID = outcome.NewClusterID
	s.cfg.existing = outcome.NewClusterID == 0
	if err != nil || !outcome.Resumes {
		return err
	}
	if err := s.given.reserveInitialMembers(outcome.Alone); err != nil {
		return err
	}
	resumed, err := s.given.forStart()
	s.cfg.ID = resumed.ID
	s.cfg.Cluster = resumed.Cluster
	return err
}

func (s *startup) config() (start.Config, error) {
	c := s.cfg
	client, clientErr := c.joinClient()
	sources, sourcesErr := c.sources()
	options, optionsErr := c.RecoveryOptions()
	choice, _ := c.readChoice() // forStart has checked it
	cfg := start.Config{
		Env:              c.env(),
		DataDir:          c.DataDir,
		Installation:     c.Installation,
		RaftAdvertise:    c.RaftAdvertise,
		Cluster:          c.Cluster,
		Join:             c.Join,
		Learner:          c.Learner,
		SelfHeal:         c.SelfHeal,
		MinFreeDisk:      c.MinFreeDisk,
		ElectionTimeout:  c.ElectionTimeout,
		RequestTimeout:   c.RequestTimeout,
		Logger:           c.Logger,
		Founders:         s.given.Cluster,
		GivenID:          s.given.ID,
		OnlyJoins:        s.given.onlyJoins(),
		IsBounded:        s.isBounded,
		HoldsPorts:       s.given.RaftListener != nil,
		Choice:           choice,
		Answer:           c.answer(inquiry.Empty),
		Client:           client,
		Sources:          sources,
		Offline:          options,
		DiskUsage:        c.DiskUsage,
		CheckSource:      c.checkSource,
		Starting:         c.Starting,
		LoadRedis:        c.LoadRedis,
		ConfiguredLogins: c.ConfiguredLogins,
	}
	if !cfg.OnlyJoins && !s.mustJoin {
		cfg.FounderID = c.ID
	}
	if c.Shards != nil && len(c.Shards.ShardOf) > 0 {
		cfg.AskHome = c.askHome
	}
	return cfg, cmp.Or(clientErr, sourcesErr, optionsErr)
}

// readChoice parses Recovery. The result is nil without one.
func (c Config) readChoice() (*history.Choice, error) {
	if c.Recovery == "" {
		return nil, nil
	}
	choice, err := history.ParseToken(c.Recovery)
	if err != nil {
		return nil, fmt.Errorf("check Config.Recovery: %w", err)
	}
	return &choice, nil
}

// joinClient returns the client that sends inquiries and join requests to other nodes' client ports.
func (c Config) joinClient() (*join.Client, error) {
	table, err := command.NewTable(c.Commands...)
	if err != nil {
		return nil, err
	}
	commands, err := commandSetOf(table, c.CommandSet).encode()
	return &join.Client{
		Network:      c.env().Network,
		RaftAddr:     c.RaftAdvertise,
		ClientAddr:   c.ClientAdvertise,
		Commands:     commands,
		TLS:          c.JoinTLS,
		User:         c.JoinUser,
		Password:     c.JoinPassword,
		Secrets:      c.Secrets,
		Timeout:      c.ElectionTimeout + c.RequestTimeout,
		VersionLimit: c.MaxClusterVersion,
		Learner:      c.Learner,
	}, err
}

// rivals returns the watch for clusters that have taken this one's place.
func (n *Node) rivals(ownCopy func() history.Copy) rival.Watch {
	return rival.Watch{
		Dir:     n.dir,
		Asker:   n.asker(),
		OwnCopy: ownCopy,
		Group:   n.group,
		Serves:  func() bool { return n.liveLeader() != 0 && n.quarantine.Awaited() == "" && n.group.Halt() == nil },
		Leads:   n.Leading,
		Timeout: n.cfg.RequestTimeout,
		Logger:  n.cfg.Logger,
	}
}

// asker returns an agent for inquiries, or nil if the node has no peer port.
func (n *Node) asker() *inquiry.Agent {
	if tcp, ok := n.peers.(*transport.TCP); ok {
		return inquiry.NewAsker(tcp)
	}
	return nil
}
