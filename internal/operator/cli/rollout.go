package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/credential"
	"redoubt/internal/operator/kube"
	"redoubt/internal/operator/rollout"
	"redoubt/internal/settings"
	"redoubt/internal/system/osenv"
)

// rolloutCmd groups the commands run by the Helm chart's hooks and the Compose file.
type rolloutCmd struct {
	Prepare rolloutPrepareCmd `cmd:"" help:"Run before the pods change: wait until a pod is safe to stop, drain surplus shards and demote surplus pods."`
	Finish  rolloutFinishCmd  `cmd:"" help:"Run after the pods change: remove stopped members and wait for new ones."`
	Apply   rolloutApplyCmd   `cmd:"" help:"Run prepare and finish in one step while all old and new nodes are up. With --compose, also stop surplus nodes."`
	Restore rolloutRestoreCmd `cmd:"" help:"Run before prepare: delete the StatefulSets whose pods must restart to carry out --recovery."`
	Check   rolloutCheckCmd   `cmd:"" help:"Exit 0 if all pods are healthy voters, writes commit and archiving works."`
}

// rolloutFlags describe the pods that a cluster should have.
type rolloutFlags struct {
	Name       string        `env:"-" help:"Name of the first shard's StatefulSet." default:"redoubt"`
	Replicas   int           `env:"-" help:"Number of pods per shard." required:"" xor:"replicas"`
	Shards     int           `env:"-" help:"Number of shards." required:"" xor:"shards"`
	Profiles   *string       `env:"-" help:"Compose profiles, including one of the form SHARDSxREPLICAS, such as 1x5." required:"" xor:"replicas,shards"`
	Port       int           `env:"-" help:"Client port of the pods." default:"6379"`
	Compose    bool          `env:"-" help:"Use the node names from docker-compose.yml: node1, shard2-node1."`
	Patience   time.Duration `help:"How long to wait for pods or for the next slot move." default:"2m"`
	Timeout    time.Duration `help:"How long to wait for each reply." default:"5s"`
	loginFlags `embed:""`

	// The chart sets these through the environment, where an older image ignores them.
	PasswordRequired bool   `hidden:"" help:"Reject an empty password."`
	Ephemeral        bool   `hidden:"" help:"The pods lose their data when they are replaced."`
	NodeArgs         string `hidden:"" help:"Flags of the new pods to validate."`
	NodeInstallation string `hidden:"" help:"Installation name of the new pods."`
	ReleaseNamespace string `hidden:"" help:"Namespace in Helm's record of the release."`
	PodNamespace     string `hidden:"" help:"Namespace in which the hook runs."`

	certsMayBePending bool
}

// Validate is called by kong.
func (f *rolloutFlags) Validate() (err error) {
	if f.Profiles != nil {
		f.Shards, f.Replicas, err = rollout.SizeOf(*f.Profiles)
		if err != nil {
			return err
		}
	}
	if f.Timeout <= 0 {
		return errors.New("--timeout must be positive")
	}
	return f.layout().Validate()
}

func (f *rolloutFlags) layout() rollout.Layout {
	return rollout.Layout{
		Name:     f.Name,
		Replicas: f.Replicas,
		Shards:   f.Shards,
		Port:     f.Port,
		Compose:  f.Compose,
	}
}

// argSeparator joins the chart's extraArgs in one variable. Unlike JSON, it survives the expansion of $(NAME).
const argSeparator = "\x1f"

// checkNodeArgs returns an error if a node would reject the joined arguments.
func checkNodeArgs(env *osenv.Env, joined string) error {
	args := []string{"serve"}
	if joined != "" {
		args = append(args, strings.Split(joined, argSeparator)...)
	}
	var c cli
	traced, err := kong.Trace(newParser(&c, env, build{}), args) // Parse would read the file of --config
	if err != nil {
		return err
	}
	in := settings.Input{Env: env, Flags: c.given, ToolFlags: toolFlags(traced.Model)}
	if err := cmp.Or(traced.Error, advice.ToolError(rollout.CheckSettings(in))); err != nil {
		return fmt.Errorf("refused, and no pod was changed: the new pods would not start: %w", err)
	}
	return nil
}

// run runs one phase of a rollout.
func (f *rolloutFlags) run(node *settings.Node, phase func(*rollout.Rollout, context.Context) error) error {
	if f.ReleaseNamespace != f.PodNamespace {
		return fmt.Errorf("refused, and no pod was changed: Helm's record of this release was copied from the "+
			"namespace %q, where an upgrade, a rollback or helm uninstall could delete the original. Delete the "+
			"record, and install again: see docs/guides/make-a-copy.md", f.ReleaseNamespace)
	}
	login := client.Login(f.loginFlags)
	if login.Password == "" && login.User == "" {
		login.Password = node.Server.RequirePass
	}
	password, passwordErr := login.ReadPassword()
	secrets, secretsErr := node.Secrets(nil)
	certs, certsErr := node.PeerCerts(nil)
	certsPending := f.certsMayBePending && errors.Is(certsErr, fs.ErrNotExist)
	if certsPending {
		certsErr = nil
	}
	if err := cmp.Or(passwordErr, secretsErr, certsErr); err != nil {
		return advice.ToolError(err)
	}
	r := &rollout.Rollout{
		Layout:     f.layout(),
		Login:      node.Client(f.Timeout, login).DialAt,
		User:       login.User,
		Password:   password,
		Protection: credential.Protection{Secrets: secrets, Certs: certs, Network: node.Env.Network},
		Network:    node.Env.Network,
		Out:        node.Env.Stdout(),
		Timeout:    f.Timeout,
		Patience:   f.Patience,

		PasswordRequired: f.PasswordRequired,
		Ephemeral:        f.Ephemeral,
		CertsPending:     certsPending,
		Installation:     f.NodeInstallation,
	}
	if !certsPending {
		nodes, err := node.Inquirer(client.Target{Env: node.Env, Secrets: secrets}) // only for Raft ports
		if err != nil {
			return advice.ToolError(err)
		}
		r.Inquire = nodes.AskPeerPorts
	}
	if err := r.SetRecovery(node.Config.Recovery); err != nil {
		return err
	}
	return phase(r, context.Background())
}

type (
	rolloutPrepareCmd struct{ rolloutFlags }
	rolloutFinishCmd  struct{ rolloutFlags }
	rolloutApplyCmd   struct{ rolloutFlags }
	rolloutCheckCmd   struct{ rolloutFlags }
)

// Run is called by kong.
func (c *rolloutPrepareCmd) Run(node *settings.Node) error {
	if err := checkNodeArgs(node.Env, c.NodeArgs); err != nil {
		return err
	}
	c.certsMayBePending = !c.Compose
	return c.run(node, (*rollout.Rollout).Prepare)
}

// Run is called by kong.
func (c *rolloutFinishCmd) Run(node *settings.Node) error {
	return c.run(node, (*rollout.Rollout).Finish)
}

// Run is called by kong.
func (c *rolloutApplyCmd) Run(node *settings.Node) error {
	return c.run(node, (*rollout.Rollout).Apply)
}

// Run is called by kong.
func (c *rolloutCheckCmd) Run(node *settings.Node) error {
	return c.run(node, (*rollout.Rollout).Check)
}

// rolloutRestoreCmd stops the pods that have to carry out a recovery token.
type rolloutRestoreCmd struct {
	rolloutFlags
	Refuse     bool   `env:"-" help:"Fail without changing anything if a recovery is pending."`
	AccountDir string `help:"Directory of the pod's service account." default:"/var/run/secrets/kubernetes.io/serviceaccount"`

	UnorderedHooks bool `hidden:"" help:"The hooks were applied as ordinary objects."`
}

func (*rolloutRestoreCmd) uses() []string { return connectSettings("recovery") }

// Run is called by kong.
func (c *rolloutRestoreCmd) Run(node *settings.Node) error {
	if c.UnorderedHooks {
		return fmt.Errorf("the hooks were applied as ordinary objects, so nothing was checked, and the pods WILL "+
			"RESTORE once all have restarted. Apply the manifests again now, with hooks.enabled=false, and delete the "+
			"Jobs and the ConfigMap with the label app=%s-rollout: see docs/guides/deploy-with-gitops.md", c.Name)
	}
	if err := checkNodeArgs(node.Env, c.NodeArgs); err != nil {
		return err
	}
	api, err := kube.InPod(c.AccountDir, c.Timeout)
	if err != nil {
		return err
	}
	return c.run(node, func(r *rollout.Rollout, ctx context.Context) error { return r.Restore(ctx, api, c.Refuse) })
}
