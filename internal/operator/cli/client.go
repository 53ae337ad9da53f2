package cli

import (
	"time"

	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/client"
	"redoubt/internal/settings"
)

// nodeAddr holds the flags with which a command connects to a node.
type nodeAddr struct {
	Addr       string        `help:"Client address of a node. Default: the locally configured node, or 127.0.0.1:6379."`
	Timeout    time.Duration `help:"How long to wait for each reply." default:"30s"`
	loginFlags `embed:""`
}

func (a nodeAddr) target(node *settings.Node) client.Target {
	return node.Target(a.Addr, a.Timeout, client.Login(a.loginFlags))
}

// loginFlags holds the credentials of a user. Other users of the machine can see flags, so a password is better kept in
// a file or in the environment.
type loginFlags struct {
	User         string `help:"User to log in as. Default: the default user, if a password is given."`
	Password     string `help:"Password for --user. Prefer REDOUBT_PASSWORD or --password-file, since other local users can see flags."`
	PasswordFile string `help:"Read the password for --user from the first line of this file."`
}

func (*loginFlags) uses() []string { return connectSettings() }

// callCmd sends one command to a node.
type callCmd struct {
	nodeAddr `embed:""`
	Command  []string `arg:"" passthrough:"partial" help:"The command and its arguments. Flags must come before it."`
}

// Run is called by kong.
func (c *callCmd) Run(node *settings.Node) error {
	words := c.Command
	if words[0] == "--" {
		words = words[1:]
	}
	return advice.ToolError(client.Call(c.target(node), words))
}

// resetPasswordCmd replaces the password of the default user of a running cluster.
type resetPasswordCmd struct {
	nodeAddr `embed:""`
}

func (*resetPasswordCmd) uses() []string { return connectSettings("requirepass") }

// Run is called by kong.
func (r *resetPasswordCmd) Run(node *settings.Node) error {
	return advice.ToolError(client.ResetPassword(r.target(node), node.Server.RequirePass))
}

// connectSettings appends the settings needed to connect to a node to more.
func connectSettings(more ...string) []string {
	return append(more, "config", "cluster-secret-file", "tls", "cacert", "cert", "key", "sni", "insecure")
}
