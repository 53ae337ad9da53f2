package datadir

import "time"

const (
	// endpointsFile tells the next process where the other nodes were when this one stopped.
	endpointsFile = "ENDPOINTS"
	// endpointsAge is how long the file stays valid. DNS caches expire sooner, and a copy of the directory started
	// elsewhere must not find the original cluster.
	endpointsAge = 2 * time.Minute
)

type lastEndpoints struct {
	At        time.Time         `json:"at"`
	Endpoints map[string]string `json:"endpoints"`
}

// LeaveEndpoints stores the IP addresses and ports of the other nodes, by advertised address, for the next start.
func (d *Dir) LeaveEndpoints(endpoints map[string]string, now time.Time) error {
	if len(endpoints) == 0 {
		return nil
	}
	return d.writeJSON(endpointsFile, lastEndpoints{now, endpoints})
}

// TakeEndpoints returns what LeaveEndpoints has stored recently, and removes it. A damaged file counts as none.
func (d *Dir) TakeEndpoints(now time.Time) map[string]string {
	var last lastEndpoints
	err := d.readJSON(endpointsFile, &last)
	_ = d.fs.Remove(d.Path(endpointsFile)) // a file that remains expires
	if err != nil || now.Sub(last.At).Abs() > endpointsAge {
		return nil
	}
	return last.Endpoints
}
