package command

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
