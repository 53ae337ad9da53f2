package cli

import (
	"io"
	"strings"
	"testing"

	"redoubt/internal/system/osenv"
	"redoubt/internal/system/process"
	"redoubt/internal/system/sizes"
)

// fakeProcess has its own variables and output.
type fakeProcess struct {
	process.Process
	variables map[string]string
	out       strings.Builder
}

func (p *fakeProcess) Stdout() io.Writer { return &p.out }
func (p *fakeProcess) Stderr() io.Writer { return &p.out }

func (p *fakeProcess) LookupEnv(name string) (string, bool) {
	value, ok := p.variables[name]
	return value, ok
}

func TestVariablesComeFromTheGivenProcess(t *testing.T) {
	t.Setenv("REDOUBT_JSON", "invalid")
	t.Setenv("REDOUBT_LOG_LEVEL", "invalid")
	for _, c := range []struct {
		line, variable, value, want string
		code                        int
	}{
		{line: "version", want: "redoubt 1.2"},
		{line: "version", variable: "REDOUBT_JSON", value: "yes", want: `{"version":"1.2"`},
		{line: "version --json=no", variable: "REDOUBT_JSON", value: "yes", want: "redoubt 1.2"},
		{line: "version", variable: "REDOUBT_TIMEOUT", value: "x", want: "redoubt 1.2"},
		{line: "version", variable: "REDOUBT_JSON", value: "x", want: `REDOUBT_JSON="x"`, code: 1},
		{line: "version", variable: "REDOUBT_LOG_LEVEL", value: "x", want: `not "x"`, code: 1},
	} {
		p := &fakeProcess{Process: process.System, variables: map[string]string{c.variable: c.value}}
		code := Main(&osenv.Env{Process: p}, Stamp{Version: "1.2"}, sizes.Overrides{}, strings.Fields(c.line))
		if code != c.code || !strings.Contains(p.out.String(), c.want) {
			t.Errorf("%+v: exit code %d, output %q", c, code, p.out.String())
		}
	}
}
