// Package failpoint defines named points at which tests can make a node crash, fail or stall.
//
// Failpoints are active only in binaries built with the failpoints tag. In other builds a point is an empty value whose
// methods compile to nothing.
//
// Set REDOUBT_FAILPOINTS="name=action,name=action" to arm points at startup, or call Arm at run time. The actions are:
//
//	crash            kill the process, like kill -9
//	error            return an error (ErrPoint only)
//	delay DURATION   sleep
//	shift DURATION   skew a clock (ClockPoint only)
//	off              do nothing
//
// An action may be followed by a condition: "after N" skips the first N hits, and "1 in N [seed S]" fires at random
// with probability 1/N.
package failpoint

// All points. "before" and "after" in a name say on which side of the named step the point is.
var (
	OpenBefore = newErrPoint("open-before") // a node that has started opens its data

	// The log: appended entries, votes, truncation.
	LogAppendBefore   = newErrPoint("log-append-before")
	LogAppendAfter    = newErrPoint("log-append-after") // durable, but not acknowledged
	LogSyncBefore     = newErrPoint("log-sync-before")
	LogSyncAfter      = newErrPoint("log-sync-after")
	HardStateBefore   = newErrPoint("hard-state-before") // a new term or vote
	HardStateAfter    = newErrPoint("hard-state-after")
	LogTruncateBefore = newErrPoint("log-truncate-before")
	LogTruncateAfter  = newErrPoint("log-truncate-after")

	// Between nodes. An injected error is a lost frame.
	SendBefore    = newErrPoint("send-before")
	SendAfter     = newPoint("send-after")
	ForwardBefore = newErrPoint("forward-before") // a follower forwards proposals
	ForwardTaken  = newPoint("forward-taken")     // the leader has queued them
	ForwardAck    = newErrPoint("forward-ack")    // the leader acknowledges them
	ReadAnswer    = newErrPoint("read-answer")    // the leader answers a follower's request for a read index

	// Committed entries take effect.
	CommitBefore = newPoint("commit-before")
	CommitAfter  = newPoint("commit-after")
	ApplyBefore  = newErrPoint("apply-before")
	ApplyAfter   = newErrPoint("apply-after")
	MemberApply  = newErrPoint("member-apply") // an entry that changes the membership
	ReplyBefore  = newPoint("reply-before")    // the client is about to be answered

	// The state: published to readers, written from the buffer, flushed.
	PublishBefore    = newErrPoint("publish-before")
	PublishAfter     = newErrPoint("publish-after")
	StateWriteBefore = newErrPoint("state-write-before")
	StateWriteAfter  = newErrPoint("state-write-after")
	StateFlushBefore = newErrPoint("state-flush-before")
	StateFlushAfter  = newErrPoint("state-flush-after")

	WallClock = newClockPoint("wall-clock")

	// A snapshot is created.
	SnapshotCreate       = newErrPoint("snapshot-create")
	CheckpointBefore     = newErrPoint("checkpoint-before")
	CheckpointAfter      = newErrPoint("checkpoint-after")
	SnapshotSync         = newErrPoint("snapshot-sync")
	SnapshotRenameBefore = newErrPoint("snapshot-rename-before")
	SnapshotRenameAfter  = newErrPoint("snapshot-rename-after")
	SnapshotPrune        = newErrPoint("snapshot-prune")

	// A snapshot is sent to another node and installed.
	SnapshotSend     = newErrPoint("snapshot-send") // for each chunk
	SnapshotSent     = newErrPoint("snapshot-sent")
	SnapshotReceive  = newErrPoint("snapshot-receive") // for each chunk
	SnapshotReceived = newErrPoint("snapshot-received")
	SnapshotVerify   = newErrPoint("snapshot-verify")
	SnapshotVerified = newErrPoint("snapshot-verified")
	SnapshotOffered  = newPoint("snapshot-offered") // raft was told of it
	InstallBefore    = newErrPoint("install-before")
	InstallNoted     = newErrPoint("install-noted")
	RestoreBefore    = newErrPoint("restore-before")
	RestoreRenamed   = newErrPoint("restore-renamed")
	FileRenameBefore = newErrPoint("file-rename-before") // the new file STATE is written under a temporary name
	RestoreSwitched  = newErrPoint("restore-switched")   // the file STATE names the new state
	RestoreOpened    = newErrPoint("restore-opened")
	InstallRestored  = newErrPoint("install-restored") // the new state is in use, with the old log
	InstallReset     = newErrPoint("install-reset")    // the log begins after the snapshot

	// A node that runs as redis-server saves Redis's files, or loads them again.
	SaveWrite       = newErrPoint("save-write") // for each chunk
	SaveWritten     = newErrPoint("save-written")
	SaveKept        = newErrPoint("save-kept")
	SaveNoted       = newErrPoint("save-noted")
	SaveRenamed     = newErrPoint("save-renamed") // for each file
	SavePruned      = newErrPoint("save-pruned")  // likewise
	ReloadNoted     = newErrPoint("reload-noted") // a load is in the note, but not committed
	ReloadCommitted = newErrPoint("reload-committed")
)

// ShardSteps has the points before and after a shard logs a step of a move or of a repair, such as move-fence-before.
var ShardSteps = newStepPoints("move-begin move-open move-piece move-fence move-ready move-leave move-keep " +
	"move-settle move-purge move-end repair-halt repair-narrow repair-clear repair-resume")
