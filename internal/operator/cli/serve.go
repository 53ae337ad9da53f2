package cli

import (
	"github.com/alecthomas/kong"

	"redoubt/internal/operator/daemon"
	"redoubt/internal/operator/moving"
	"redoubt/internal/operator/rollout"
	"redoubt/internal/settings"
)

// serveCmd runs a node.
type serveCmd struct{}

func (*serveCmd) uses() []string { return namesIn(settings.Groups()) }

// Run is called by kong.
func (*serveCmd) Run(node *settings.Node, built build) error {
	if err := rollout.RefuseEmptyPassword(node); err != nil {
		return err
	}
	return daemon.Run(node, built.Version)
}

// checkConfigCmd checks the settings of a node as a start would, without changing anything.
type checkConfigCmd struct {
	File string `arg:"" optional:"" help:"A settings file, as with --config; or a redis.conf or valkey.conf, to see how each of its lines is converted."`

	redisConf string // the absolute path of File, if it is a redis.conf
}

func (*checkConfigCmd) uses() []string { return namesIn(settings.Groups()) }

// Run is called by kong.
func (c *checkConfigCmd) Run(parsed *kong.Context, node *settings.Node) error {
	if c.redisConf != "" {
		return moving.CheckRedisConf(parsed.Stdout, c.redisConf)
	}
	return daemon.Check(node)
}
