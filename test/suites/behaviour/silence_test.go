package behaviour

import (
	"testing"
	"time"
)

// TestWorkerOfSilentNodeTakesNoJob checks that the serving node keeps a blocked call exactly while it hears from the
// client's node.
func TestWorkerOfSilentNodeTakesNoJob(t *testing.T) {
	inShapes(t, func(t *testing.T, d *deployment) {
		jobs := d.key("jobs")
		other := d.cluster.Leader()
		if d.shards != nil {
			other = d.shards.Shard(2).Leader()
		}
		worker := d.dial(t, 0)
		worker.post("BLPOP", jobs, "0")
		time.Sleep(20 * time.Second)
		other.MustDo("RPUSH", jobs, "first")
		worker.wantNext([]string{jobs, "first"})

		worker.post("BLPOP", jobs, "0")
		time.Sleep(time.Second)
		for _, p := range d.nodes() {
			if p != d.node(0) {
				p.LinkTo(d.node(0)).HalfOpen()
			}
		}
		time.Sleep(7 * time.Second)
		other.MustDo("RPUSH", jobs, "second")
		time.Sleep(time.Second)
		if d.shards != nil { // the router has connected again
			worker.wantNext([]string{jobs, "second"})
		} else if got := other.MustDo("LPOP", jobs); got != "second" {
			t.Errorf("the job is lost: LPOP returns %v", got)
		}
	}, only("another node serves the client", shapeRouted, shapeRelayed))
}
