package command

import (
	"strings"

	"redoubt/internal/redis/resp"
)

// Desk answers requests on behalf of a node that cannot start yet because it is waiting for peers, its archive or an
// operator. Only Raft may block, while the node checks the source of a recovery plan.
type Desk interface {
	// WaitsFor returns a one-line reason for the wait, or "" if it is not yet known.
	WaitsFor() string
	// Raft executes a subcommand of RAFT if it is part of another node's inquiry. args[0] is RAFT itself.
	Raft(args [][]byte) (reply resp.Reply, ok bool)
	// HasSecret reports whether inquiries are authenticated with the cluster secret.
	HasSecret() bool
}

// InquiryMark replaces the version argument of RAFT JOIN to query a node's state without joining. An inquiry therefore
// requires the same permissions and proof as a join. Its addresses are empty, so older releases reject it before
// changing anything.
const InquiryMark = "+ask"

// Inquires reports whether a call may be part of an inquiry. Such a call changes nothing.
func Inquires(spec *Spec, args [][]byte) bool {
	const versionAt = 5
	return spec.Name == "RAFT CHALLENGE" ||
		spec.Name == "RAFT JOIN" && len(args) > versionAt && string(args[versionAt]) == InquiryMark
}

// notStarted uses the LOADING code, which client libraries know is safe to retry.
const notStarted = "LOADING Redoubt waits to start: "

// HiddenReason replaces the wait reason for clients that are not allowed to see the addresses it may contain.
const HiddenReason = "log in, or see its log, for the reason"

// NotStarted returns the error reply of a node that is waiting to start.
func NotStarted(reason string) resp.Reply {
	return resp.NewFailure(resp.CauseLoading, notStarted+reason)
}

// DecodeNotStarted returns the reason in the text of an error reply, if that reply is from NotStarted.
func DecodeNotStarted(reply string) (reason string, ok bool) {
	return strings.CutPrefix(reply, notStarted)
}

// LoginMark replaces the version argument of RAFT JOIN to log in as an administrator using the cluster secret. A
// dedicated subcommand would require a new cluster version, because ACL rules can name subcommands.
const LoginMark = "+login"

// LogsIn reports whether the arguments of a RAFT JOIN have LoginMark and a proof.
func LogsIn(request [][]byte) bool {
	const versionAt, withProof = 3, 8
	return len(request) == withProof && string(request[versionAt]) == LoginMark
}

// CheckLogin is a subcommand of RAFT that only the server can send to its node. Its arguments are those of an earlier
// login. The reply is an error if the secret of that login is no longer accepted.
const CheckLogin = "CHECKLOGIN"
