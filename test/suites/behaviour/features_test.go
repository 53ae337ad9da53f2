package behaviour

import (
	"strconv"
	"testing"
)

// featureCase is a small test that shares its nodes with others. It stops no node, restores the settings that it
// changes, and takes all names from deployment.key.
type featureCase struct {
	name string
	run  func(t *testing.T, d *deployment)
}

var features = []struct {
	name  string
	cases []featureCase
}{
	{"scripts", scriptCases}, {"transactions", transactionCases}, {"blocking", blockingCases},
	{"messages", messageCases}, {"tracking", trackingCases}, {"expiry", expiryCases}, {"eviction", evictionCases},
	{"users", userCases}, {"once", onceCases}, {"memory", memoryCases}, {"pipelines", pipelineCases},
}

// TestFeatures runs each feature in each shape.
func TestFeatures(t *testing.T) {
	for _, feature := range features {
		t.Run(feature.name, func(t *testing.T) {
			inShapes(t, func(t *testing.T, d *deployment) {
				for _, c := range feature.cases {
					d.run(t, c.name, func(t *testing.T, d *deployment) {
						d.deleteKeys(t)
						d.acrossMove(t, c.run)
					})
				}
			}, smallMemory)
		})
	}
}

// smallMemory lets clients reach their limit.
var smallMemory = withFlags("--maxmemory-clients=32mb", "--cache-bytes=16mb")

// deleteKeys deletes all keys. FLUSHALL would keep slots from moving for ten seconds.
func (d *deployment) deleteKeys(t *testing.T) {
	c := d.dial(t, 0)
	defer c.Close()
	var calls [][]string
	for _, key := range c.must("KEYS", "*").([]any) {
		calls = append(calls, []string{"DEL", key.(string)})
	}
	c.mustAll(calls...)
}

// trio dials three clients, which the spread shape puts at three nodes.
func (d *deployment) trio(t *testing.T) (a, b, c *client) {
	return d.dial(t, 0), d.dial(t, 1), d.dial(t, 2)
}

// infoNumbers returns a field of INFO of each node.
func (d *deployment) infoNumbers(t *testing.T, section, name string) (numbers []int) {
	t.Helper()
	for _, p := range d.nodes() {
		c := dialAddr(t, p.Addr)
		n, err := strconv.Atoi(infoField(c.must("INFO", section), name))
		c.Close()
		if err != nil {
			t.Fatalf("INFO %s, %s: %v", section, name, err)
		}
		numbers = append(numbers, n)
	}
	return numbers
}
