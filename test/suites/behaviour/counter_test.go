package behaviour

import "testing"

func TestCounter(t *testing.T) { inShapes(t, testCounter) }

func TestCounterOnProcesses(t *testing.T) {
	inShapes(t, testCounter, onProcesses, selected(shapeSpread, shapeRelayed, shapeMoving))
}

// testCounter checks that each of many clients sees the writes of all before it.
func testCounter(t *testing.T, d *deployment) {
	const clients = 50
	counter := d.key("counter")
	for i := range clients {
		d.dial(t, i).want(i+1, "INCR", counter)
	}
	d.awaitMove(t)
	d.dial(t, 0).want(clients, "GET", counter)
}
