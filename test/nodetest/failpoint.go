package nodetest

import "strings"

// Failpoint is a failpoint as DEBUG FAILPOINT lists it.
type Failpoint struct {
	Name     string
	Fallible bool
	Hits     int
}

// IsOfDropIn reports whether only a node that runs as redis-server reaches the point. test/suites/migrate covers those.
func (f Failpoint) IsOfDropIn() bool {
	return strings.HasPrefix(f.Name, "save-") || strings.HasPrefix(f.Name, "reload-")
}

// Failpoints lists the failpoints of the process, which must have been built with them.
func (p *Process) Failpoints() []Failpoint {
	p.T.Helper()
	list, _ := p.MustDo("DEBUG", "FAILPOINT").([]any)
	if len(list) == 0 {
		p.T.Fatal("DEBUG FAILPOINT lists nothing")
	}
	points := make([]Failpoint, len(list))
	for i, one := range list {
		f := one.([]any)
		points[i] = Failpoint{f[0].(string), f[1].(int) == 1, f[2].(int)}
	}
	return points
}
