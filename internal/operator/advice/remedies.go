package advice

import (
	"syscall"

	"redoubt/internal/storage/damage"
	"redoubt/internal/system/fault"
	"redoubt/snapshot"
)

// remedies says what to do about each cause. The first match wins.
var remedies = []struct {
	cause error
	text  string
	// ofNode marks a remedy that concerns a data directory, and so does not apply to an error of ToolError.
	ofNode bool
}{
	{
		cause: snapshot.ErrCorrupt,
		text:  `copy the backup again, or take another one; "redoubt backup verify FILE" checks it`,
	},
	{
		cause: damage.ErrAbandoned,
		text:  "move the data directory away, and start the node on an empty one, which --self-heal does by itself",
	},
	{
		cause:  damage.Err,
		text:   `"redoubt help damage" says what to do`,
		ofNode: true,
	},
	{
		cause: fault.ErrApply,
		text:  `if all nodes stop with this error, "redoubt skip" skips the entry`,
	},
	{
		cause: fault.ErrNewerCopy,
		text:  "use the version of redoubt that made it, or a newer one",
	},
	{
		cause: fault.ErrNewerData,
		text:  "start the newer build: there is no way back",
	},
	{
		cause: fault.ErrExpired,
		text:  "renew the certificate: a running node reloads it automatically",
	},
	{
		cause: syscall.EADDRINUSE,
		text: "another program uses this address, perhaps a node that still runs: stop it, or choose another " +
			"address with --listen (clients), --raft-listen (nodes) or --http-listen",
	},
	{
		cause: syscall.EADDRNOTAVAIL,
		text: "this machine does not have that address: --listen and --raft-listen take one of its own, or " +
			"0.0.0.0 for all; --advertise and --raft-advertise set the addresses that others connect to",
	},
	{
		cause: syscall.ECONNREFUSED,
		text: "nothing listens at this address: check that the node is running and that this is its --listen " +
			"address, which a subcommand takes from --addr or from the file of --config",
	},
	{
		cause: syscall.EACCES,
		text: "this user lacks the permission: --data-dir must belong to the user that runs the node, and ports" +
			" below 1024 need root",
		ofNode: true,
	},
	{
		cause:  syscall.EPERM,
		text:   "this user lacks the permission: --data-dir must belong to the user that runs the node",
		ofNode: true,
	},
	{
		cause:  syscall.EROFS,
		text:   "this file system is mounted read-only: choose another with --data-dir",
		ofNode: true,
	},
	{
		cause: syscall.ENOSPC,
		text: "the disk is full: free some space, or move the directory to a larger disk and set --data-dir; no" +
			" acknowledged write is lost",
		ofNode: true,
	},
	{
		cause: syscall.EDQUOT,
		text: "the disk quota is used up: raise it or free some space, and state it in the node's --volume-size; no" +
			" acknowledged write is lost",
	},
	{
		cause: syscall.EMFILE,
		text:  "too many files are open: raise the limit (ulimit -n, LimitNOFILE=) to --maxclients plus 1000",
	},
	{
		cause:  syscall.ENOTDIR,
		text:   "part of the path of --data-dir is a file, not a directory",
		ofNode: true,
	},
	{
		cause: syscall.EIO,
		text:  "the disk reports errors: check the system log, and replace the disk",
	},
}
