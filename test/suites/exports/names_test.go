package exports

import (
	"redoubt"
	"redoubt/metrics"
	"redoubt/server"
	"redoubt/web"
	"redoubt/wire"
)

// Every name that the packages for programs exported in the first release. Names are never taken off
// this list: programs use them.

// Package redoubt.
var _ = []any{
	redoubt.Admin,
	redoubt.AtNode,
	redoubt.CheckBackup,
	*new(redoubt.Cmd),
	(*redoubt.Config).Check,
	(*redoubt.Config).Founder,
	(*redoubt.Config).MemoryBytes,
	(*redoubt.DB).Atomic,
	(*redoubt.DB).Do,
	(*redoubt.DB).Pipeline,
	(*redoubt.DB).Watch,
	redoubt.DenyOOM,
	*new(redoubt.DiskUsage),
	(*redoubt.Engine).BeginWrite,
	(*redoubt.Engine).Broadcast,
	(*redoubt.Engine).Do,
	(*redoubt.Engine).HasSecret,
	(*redoubt.Engine).TryRead,
	redoubt.ErrChanged,
	redoubt.ErrClosed,
	redoubt.ErrCorrupt,
	redoubt.ErrMissed,
	redoubt.ErrNil,
	redoubt.ErrNoLeader,
	redoubt.ErrNotLeader,
	redoubt.ErrSlow,
	redoubt.ErrTooOld,
	redoubt.ErrUncertain,
	(*redoubt.Error).Code,
	(*redoubt.Error).Error,
	redoubt.Errorf,
	*new(redoubt.Event),
	redoubt.Fast,
	(*redoubt.Flags).IsWrite,
	(*redoubt.Flags).Names,
	redoubt.FormatCluster,
	redoubt.Join,
	redoubt.KeyAt,
	*new(redoubt.Keys),
	redoubt.KeysFrom,
	redoubt.NoMulti,
	redoubt.NoScript,
	(*redoubt.Node).Atomic,
	(*redoubt.Node).Broadcast,
	(*redoubt.Node).Close,
	(*redoubt.Node).DB,
	(*redoubt.Node).Do,
	(*redoubt.Node).Engine,
	(*redoubt.Node).Err,
	(*redoubt.Node).Failed,
	(*redoubt.Node).Figures,
	(*redoubt.Node).HandOver,
	(*redoubt.Node).Leading,
	(*redoubt.Node).Listen,
	(*redoubt.Node).Members,
	(*redoubt.Node).Memory,
	(*redoubt.Node).Observe,
	(*redoubt.Node).Pipeline,
	(*redoubt.Node).Progress,
	(*redoubt.Node).Raft,
	(*redoubt.Node).SetMaxStaleness,
	(*redoubt.Node).Settings,
	(*redoubt.Node).Snapshot,
	(*redoubt.Node).Staleness,
	(*redoubt.Node).Status,
	(*redoubt.Node).Subscribe,
	(*redoubt.Node).Table,
	(*redoubt.Node).Time,
	(*redoubt.Node).Users,
	(*redoubt.Node).Version,
	(*redoubt.Node).View,
	(*redoubt.Node).WaitReplicas,
	(*redoubt.Node).Watch,
	(*redoubt.Node).WhileLeader,
	redoubt.OK,
	redoubt.Open,
	redoubt.OpenSurvivor,
	redoubt.ParseCluster,
	*new(redoubt.PeerTLS),
	redoubt.ReadOnly,
	*new(redoubt.Reads),
	redoubt.ReadsLease,
	redoubt.ReadsLinearizable,
	redoubt.ReadsLocal,
	(*redoubt.RemovedError).Error,
	(*redoubt.Reply).Bool,
	(*redoubt.Reply).Bytes,
	(*redoubt.Reply).Err,
	(*redoubt.Reply).Float,
	(*redoubt.Reply).Int,
	(*redoubt.Reply).IsNil,
	(*redoubt.Reply).Map,
	(*redoubt.Reply).Reply,
	(*redoubt.Reply).Slice,
	(*redoubt.Reply).String,
	(*redoubt.Reply).Text,
	(*redoubt.Reply).Texts,
	redoubt.ReplyOf,
	redoubt.Restore,
	(*redoubt.Subscription).Close,
	(*redoubt.Subscription).Err,
	(*redoubt.Subscription).Messages,
	(*redoubt.Survivor).Close,
	(*redoubt.Survivor).Recover,
	(*redoubt.Tx).Call,
	(*redoubt.Tx).DB,
	(*redoubt.Tx).Notify,
	(*redoubt.Tx).Now,
	(*redoubt.Tx).Publish,
	(*redoubt.Tx).Rand,
	(*redoubt.Tx).Writes,
	(*redoubt.Watched).Atomic,
	redoubt.Write,
}

var _ = func(v redoubt.BackupHeader) []any {
	return []any{v.Format, v.ID, v.ClusterID, v.NodeID, v.Index, v.Term, v.Time}
}

var _ = func(v redoubt.Command) []any {
	return []any{v.Name, v.Arity, v.Flags, v.Keys, v.Summary, v.Func, v.Added, v.Since, v.Complexity, v.Tips}
}

var _ = func(v redoubt.Config) []any {
	return []any{
		v.ID, v.DataDir, v.Cluster, v.RaftListen, v.RaftAdvertise, v.ClientAdvertise, v.ClientTLSAdvertise, v.PeerTLS,
		v.PeerCerts, v.Secrets, v.JoinTLS, v.JoinUser, v.JoinPassword, v.Reads, v.MaxStaleness, v.SnapshotLogBytes,
		v.CacheBytes, v.HeartbeatInterval, v.ElectionTimeout, v.RequestTimeout, v.MinFreeDisk, v.MaxMemory,
		v.MaxMemoryPolicy, v.MaxMemorySamples, v.DiskUsage, v.AcceptLoss, v.Commands, v.CommandSet, v.Hooks,
		v.RaftListener, v.Logger,
	}
}

var _ = func(v redoubt.Engine) []any {
	return []any{v.Node}
}

var _ = func(v redoubt.EngineFigures) []any {
	return []any{
		v.DiskBytes, v.Tables, v.MemTables, v.MemTableBytes, v.L0Tables, v.L0Sublevels, v.ReadAmplification,
		v.CompactionDebtBytes, v.CompactionsRunning, v.BlockCacheBytes, v.TableIterators, v.WALFiles, v.WALBytes,
		v.LevelBytes, v.Stalls, v.Flushes, v.Compactions, v.FlushedBytes, v.CompactedIn, v.CompactedOut,
		v.BlockCacheHits, v.BlockCacheMisses, v.FilterHits, v.FilterMisses, v.WALWritten,
	}
}

var _ = func(v redoubt.Figures) []any {
	return []any{
		v.Status, v.Progress, v.Leaderless, v.Raft, v.Pending, v.Peers, v.Took, v.State, v.Log,
		v.BackupsRunning, v.BackupsBegun,
	}
}

var _ = func(v redoubt.Hooks) []any {
	return []any{v.Start, v.Leader, v.Follower, v.Candidate, v.Members, v.Stop}
}

var _ = func(v redoubt.Member) []any {
	return []any{
		v.ID, v.RaftAddr, v.ClientAddr, v.TLSAddr, v.Voter, v.Leader, v.Self, v.Match, v.Lag, v.Active, v.Incarnation,
		v.Corrupt, v.Version, v.Space,
	}
}

var _ = func(v redoubt.Message) []any {
	return []any{v.Channel, v.Text, v.Pattern}
}

var _ = func(v redoubt.Peer) []any {
	return []any{v.PeerStats, v.RoundTrip}
}

var _ = func(v redoubt.RemovedError) []any {
	return []any{v.NodeID, v.Detail}
}

var _ = func(v redoubt.Survivor) []any {
	return []any{v.ClusterID, v.NodeID, v.Members, v.Committed, v.Last}
}

var _ = func(v redoubt.View) []any {
	return []any{v.Role, v.Term, v.Leader, v.LeaderAddr, v.LeaderTLSAddr, v.Live}
}

// Package server.
var _ = []any{
	server.BulkMaxMax,
	server.BulkMaxMin,
	(*server.Caller).Do,
	(*server.Caller).DoAll,
	(*server.Caller).DoIf,
	(*server.Caller).IsLocal,
	(*server.Caller).May,
	(*server.Caller).Name,
	(*server.Caller).Proven,
	(*server.Caller).Sees,
	(*server.Caller).Watch,
	(*server.Client).DB,
	(*server.Client).ID,
	(*server.Client).OnClose,
	(*server.Distribution).Cumulative,
	(*server.Distribution).Quantile,
	server.Engine.BeginWrite,
	server.Engine.Broadcast,
	server.Engine.Do,
	server.Engine.HasSecret,
	server.Engine.Listen,
	server.Engine.Members,
	server.Engine.Memory,
	server.Engine.Observe,
	server.Engine.Progress,
	server.Engine.Raft,
	server.Engine.SetMaxStaleness,
	server.Engine.Settings,
	server.Engine.Snapshot,
	server.Engine.Staleness,
	server.Engine.Status,
	server.Engine.Time,
	server.Engine.TryRead,
	server.Engine.Users,
	server.Engine.Version,
	server.Engine.View,
	server.Engine.WaitReplicas,
	server.ErrNoAuth,
	server.ErrProtected,
	server.ErrWrongPass,
	server.New,
	(*server.Server).BodyMax,
	(*server.Server).Close,
	(*server.Server).Figures,
	(*server.Server).Guest,
	(*server.Server).Login,
	(*server.Server).Report,
	(*server.Server).Reserve,
	(*server.Server).Secure,
	(*server.Server).Serve,
	(*server.Server).Shutdown,
	(*server.Server).SlowCalls,
	(*server.Server).Statistics,
}

var _ = func(v server.Bucket) []any {
	return []any{v.UpTo, v.Count}
}

var _ = func(v server.CommandStat) []any {
	return []any{v.Name, v.Group, v.Calls, v.Failed, v.Rejected, v.Busy, v.Took}
}

var _ = func(v server.Config) []any {
	return []any{
		v.Listen, v.Advertise, v.TLS, v.MaxClients, v.ProtoMaxBulkLen, v.MaxMemoryClients, v.ClusterFace,
		v.SentinelMaster, v.TrackingMaxLag, v.RequirePass, v.ACLFile, v.Unprotected, v.LogLevel, v.Logger, v.DataDir,
		v.Version, v.Handlers, v.Shutdown,
	}
}

var _ = func(v server.Distribution) []any {
	return []any{v.Count, v.Sum, v.Buckets}
}

var _ = func(v server.Figures) []any {
	return []any{
		v.Version, v.Uptime, v.Clients, v.MaxClients, v.Blocked, v.Tracking, v.Monitor, v.Connections, v.Rejected,
		v.Stalled, v.Commands, v.In, v.Out, v.Channels, v.Patterns, v.ShardChannels, v.TrackedKeys, v.TrackedItems,
		v.SlowCalls, v.RequestBytes, v.RequestBytesMax, v.Programs, v.HasPrograms,
	}
}

var _ = func(v server.MemberReport) []any {
	return []any{v.Member, v.Heard, v.Down}
}

var _ = func(v server.Report) []any {
	return []any{
		v.View, v.Status, v.Staleness, v.Members, v.MembersAge, v.Version, v.Uptime, v.Clients, v.MaxClients, v.Blocked,
		v.Commands, v.CommandRate, v.InRate, v.OutRate, v.DataBytes, v.ProcessBytes,
	}
}

var _ = func(v server.SlowCall) []any {
	return []any{v.ID, v.At, v.Took, v.Args, v.Addr, v.Name}
}

var _ = func(v server.Statistics) []any {
	return []any{v.Commands, v.Errors}
}

var _ = func(v server.TLSConfig) []any {
	return []any{v.Listen, v.Advertise, v.Files, v.Auth, v.Migrate}
}

// Package web.
var _ = []any{
	web.New,
	(*web.Server).Handle,
	(*web.Server).Serve,
	(*web.Server).ServeHTTP,
	(*web.Server).Shutdown,
}

var _ = func(v web.Config) []any {
	return []any{v.Hosts, v.TLS, v.Logger}
}

// Package metrics.
var _ = []any{
	metrics.Handler,
	metrics.Node.Figures,
	metrics.Server.Figures,
	metrics.Server.Statistics,
}

// Package wire.
var _ = []any{
	wire.Accepter,
	wire.AuthNo,
	wire.AuthOptional,
	wire.AuthYes,
	(*wire.Certs).Client,
	(*wire.Certs).Reload,
	(*wire.Certs).Server,
	*new(wire.ClientAuth),
	*new(wire.Exchange),
	(*wire.Gate).Close,
	(*wire.Gate).Enter,
	(*wire.Gate).SetMost,
	(*wire.Instant).Init,
	(*wire.Instant).Write,
	(*wire.Keys).MAC,
	(*wire.Keys).Proof,
	(*wire.Keys).Proves,
	wire.LoadCerts,
	wire.LoadSecrets,
	(*wire.MAC).Check,
	(*wire.MAC).Tag,
	wire.NewGate,
	wire.NewNonce,
	wire.NonceBytes,
	wire.Opener,
	wire.ParseSecrets,
	wire.ProofBytes,
	wire.ReloadEvery,
	wire.Reloader.Reload,
	(*wire.Secrets).Check,
	(*wire.Secrets).Keys,
	(*wire.Secrets).Optional,
	(*wire.Secrets).Reload,
	*new(wire.Side),
	wire.TagBytes,
	wire.Watch,
}

var _ = func(v wire.Files) []any {
	return []any{v.Cert, v.Key, v.CA}
}

var _ = func(v wire.Instant) []any {
	return []any{v.Raw}
}
