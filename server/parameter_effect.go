package server

import (
	"go.uber.org/zap"

	"redoubt/server/internal/connection"
	"redoubt/server/internal/tracking"
)

// DescribeParameter returns the present name of a parameter of CONFIG SET, "" for an unknown one, and whether it changes how
// the server works. Of one that has to keep its value it may say why.
func DescribeParameter(name string) (present string, hasEffect bool, whyFixed string) {
	s := &Server{users: &users{}, tracking: tracking.New(0, nil, nil)}
	s.cfg.LogLevel = zap.NewAtomicLevel()
	s.limits.Budget = connection.NewBudget(connection.BudgetDefault)
	p := newParameters(s).byName[name]
	if p == nil {
		return "", false, ""
	}
	return p.name, p.apply != nil || p.set != nil || p.setting, p.why
}
