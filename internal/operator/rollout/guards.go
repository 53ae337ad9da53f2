package rollout

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/internal/node/datadir"
	"redoubt/internal/operator/client"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/settings"
	"redoubt/internal/shard/link"
)

// CheckSettings validates the settings of the new pods. Unlike check-config it skips files and unexpanded variables,
// because a hook runs before the Secrets and ConfigMaps of its revision exist.
func CheckSettings(in settings.Input) error {
	given := len(in.Flags)
	maps.DeleteFunc(in.Flags, func(name string, values []string) bool {
		return name == "config" || name == "restore-identity" || strings.Contains(strings.Join(values, " "), "$(")
	})
	node, err := settings.Load(in)
	if err != nil {
		return err
	}
	node.Server.ResetPassword = false // it needs --requirepass, which a hook lacks
	cfg, err := node.NodeConfig()
	if err != nil || len(in.Flags) < given { // Check compares settings with each other, so it needs them all
		return err
	}
	cfg.Cluster = nil // a hook is not a member
	_, err = link.ParseSpread(node.Spread)
	return cmp.Or(err, cfg.Check())
}

var errEmptyPassword = errors.New("the password in the Secret is empty: set one, or set auth.enabled=false")

// peerTimeout bounds the PING to each peer.
const peerTimeout = 2 * time.Second

// RefuseEmptyPassword keeps the chart's pods from founding a cluster with an accidentally empty password. Members of an
// existing cluster only warn, so that it still upgrades, grows and heals. The node has to decide this, because Argo CD
// and "helm template" can neither read the Secret nor tell an install from an upgrade.
func RefuseEmptyPassword(node *settings.Node) error {
	required, _ := node.Env.LookupEnv("REDOUBT_PASSWORD_REQUIRED")
	if required != "true" || node.Server.RequirePass != "" {
		return nil
	}
	isRunning := func(addr string) bool {
		conn, err := node.Client(peerTimeout, client.Login{}).DialAt(addr)
		if err == nil { // a service mesh accepts connections to pods that are down
			defer conn.Close()
			_, err = conn.Do("PING")
		}
		return err == nil || redisreply.Is(err, redisreply.Any)
	}
	peers := slices.Concat(node.ShardOf, node.Config.Join)
	if !datadir.HasData(node.Config.DataDir) && !slices.ContainsFunc(peers, isRunning) {
		return errEmptyPassword
	}
	fmt.Fprintln(node.Env.Stderr(), "warning:", errEmptyPassword)
	return nil
}
