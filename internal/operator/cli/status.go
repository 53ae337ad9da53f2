package cli

import (
	"errors"
	"time"

	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/status"
	"redoubt/internal/settings"
)

// statusCmd shows the nodes of a cluster. It queries every node.
type statusCmd struct {
	Addr            string        `help:"Client address of any node. Default: the locally configured node, or 127.0.0.1:6379."`
	Timeout         time.Duration `help:"How long to wait for each node." default:"2s"`
	JSON            bool          `name:"json" help:"Print JSON."`
	Report          string        `placeholder:"FILE" help:"Also write a support report containing every node's INFO, settings and diagnostic logs."`
	ReportArguments bool          `help:"Include command arguments and alarm details in the report. They may contain keys and values."`
	loginFlags      `embed:""`
}

// Run is called by kong.
func (s *statusCmd) Run(node *settings.Node) error {
	if s.ReportArguments && s.Report == "" {
		return errors.New("--report-arguments needs --report FILE")
	}
	opts := status.Options{JSON: s.JSON, Report: s.Report, ReportArguments: s.ReportArguments}
	return advice.ToolError(status.Show(node.Target(s.Addr, s.Timeout, client.Login(s.loginFlags)), opts))
}

// healthCmd checks that a node answers, that it does not wait to start, and that its state is not corrupt.
type healthCmd struct {
	Addr       string        `help:"Client address of the node. Default: the locally configured node."`
	Timeout    time.Duration `help:"How long to wait." default:"10s"`
	loginFlags `embed:""`
}

// Run is called by kong.
func (h *healthCmd) Run(node *settings.Node) error {
	return advice.ToolError(status.Health(nodeAddr(*h).target(node)))
}
