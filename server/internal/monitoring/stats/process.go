package stats

import "runtime/metrics"

// Memory describes the memory of the process, in bytes.
type Memory struct {
	Heap     int64 // objects, including garbage that was not collected yet
	Spans    int64 // heap memory reserved for objects, in use or not
	Resident int64 // obtained from the operating system, and not released
}

// ReadMemory returns the current values.
func ReadMemory() Memory {
	samples := []metrics.Sample{
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	at := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	return Memory{Heap: at(0), Spans: at(0) + at(1), Resident: at(2) - at(3)}
}

// RuntimeMetric returns an integer of runtime/metrics, or 0 if there is none with this name.
func RuntimeMetric(name string) int64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return int64(sample[0].Value.Uint64())
}
