package metric

import (
	"math"
	"sync/atomic"
)

// ID identifies a counter or gauge that the server updates. It is an index into Values.
type ID uint8

const maxIDs = math.MaxUint8 + 1

// stored holds the declarations by ID.
var stored []storedMetric

type storedMetric struct {
	*Metric
	resets bool
}

// counter declares a count that CONFIG RESETSTAT clears. Its name must end in _total.
func counter(name, help string) ID { return store(name, help, true) }

// gauge declares a value that can go up and down.
func gauge(name, help string) ID { return store(name, help, false) }

func store(name, help string, resets bool) ID {
	if len(stored) == maxIDs {
		panic("metric: too many metrics for the type ID")
	}
	id := ID(len(stored))
	m := declare(server, name, help, func(f *ServerFigures) int64 { return *f.value(id) })
	stored = append(stored, storedMetric{Metric: m, resets: resets})
	return id
}

func (id ID) info(section, name string) ID {
	stored[id].info(section, name)
	return id
}

// neverReset exempts a counter from CONFIG RESETSTAT.
func (id ID) neverReset() ID {
	stored[id].resets = false
	return id
}

// Values holds one server's counters and gauges. The zero value is ready for concurrent use.
type Values [maxIDs]atomic.Int64

// Add adds delta to a metric.
func (v *Values) Add(id ID, delta int64) { v[id].Add(delta) }

// Load returns the value of a metric.
func (v *Values) Load(id ID) int64 { return v[id].Load() }

// CopyTo copies all values to f.
func (v *Values) CopyTo(f *ServerFigures) {
	for id := range stored {
		*f.value(ID(id)) = v[id].Load()
	}
}

// ResetCounters implements CONFIG RESETSTAT.
func (v *Values) ResetCounters() {
	for id, m := range stored {
		if m.resets {
			v[id].Store(0)
		}
	}
}

// value returns the field that holds a counter or gauge.
func (f *ServerFigures) value(id ID) *int64 {
	if field := publicFields[id]; field != nil {
		return field(f)
	}
	return &f.Metrics[id]
}

// publicFields locates the values that have a public field, which an application may read or, if it implements
// metrics.Server, set. New metrics get none.
var publicFields map[ID]func(*ServerFigures) *int64

func init() { // not an initializer, because the declarations of the IDs depend on publicFields
	publicFields = map[ID]func(*ServerFigures) *int64{
		Connections:         func(f *ServerFigures) *int64 { return &f.Connections },
		RejectedConnections: func(f *ServerFigures) *int64 { return &f.Rejected },
		Commands:            func(f *ServerFigures) *int64 { return &f.Commands },
		BytesIn:             func(f *ServerFigures) *int64 { return &f.In },
		BytesOut:            func(f *ServerFigures) *int64 { return &f.Out },
		RelayedClients:      func(f *ServerFigures) *int64 { return &f.Relayed },
		BlockedClients:      func(f *ServerFigures) *int64 { return &f.Blocked },
		EvictedClients:      func(f *ServerFigures) *int64 { return &f.Stalled },
	}
}
