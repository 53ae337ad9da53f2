package start

import (
	"context"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/history"
	"redoubt/internal/command"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/recovery"
	"redoubt/internal/node/start/decide"
	"redoubt/internal/shard"
	"redoubt/internal/system/osenv"
)

// Config describes a starting node. Fields without a comment are those of the node's configuration, with defaults.
type Config struct {
	Env             *osenv.Env
	DataDir         string
	Installation    string
	RaftAdvertise   string
	Cluster         map[uint64]string
	Join            []string
	Learner         bool
	SelfHeal        bool
	MinFreeDisk     int64
	ElectionTimeout time.Duration
	RequestTimeout  time.Duration
	Logger          *zap.Logger

	Founders  map[uint64]string // Cluster as it was given, which is also set on a node that only joins
	GivenID   uint64            // the node ID as it was given, or 0
	FounderID uint64            // 0 if the node may only join
	OnlyJoins bool              // the node has seeds, and is no initial member
	// IsBounded limits the wait of an initial member without SelfHeal to RequestTimeout.
	IsBounded bool
	// HoldsPorts is set if the application listens itself, so that it may hold the ports of unopened nodes.
	HoldsPorts bool
	Choice     *history.Choice // the recovery token, or nil

	Answer  inquiry.Answer // of this node while it is empty
	Client  *join.Client
	Sources recovery.Sources
	Offline offline.Options

	DiskUsage   func(dir string) (free uint64, err error)
	CheckSource func(ctx context.Context, shard uint32, source history.Source) error // see inquiry.Responder

	// These may be nil.
	AskHome          func(context.Context) (shard.Map, error) // see lineage.Watch
	Starting         func(command.Desk)
	LoadRedis        func(context.Context) error
	ConfiguredLogins func() (map[string]string, error)
}

func (c *Config) settings() decide.Settings {
	return decide.Settings{
		Addr:        c.RaftAdvertise,
		FounderID:   c.FounderID,
		HasSeeds:    len(c.Join) > 0,
		Learner:     c.Learner,
		SelfHeal:    c.SelfHeal,
		BoundedWait: c.IsBounded && !c.SelfHeal && c.FounderID != 0,
	}
}

// Outcome tells the node how to open its directory. It is zero if the node has entered a cluster.
type Outcome struct {
	// NewClusterID is set if the node is to bootstrap a cluster.
	NewClusterID uint64
	// Resumes is set if the node keeps a directory that may have been restored or recovered while it waited. For Alone,
	// see decide.Decision.
	Resumes, Alone bool
}
