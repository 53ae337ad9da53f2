package main

import (
	"fmt"
	"strings"
)

// row is a figure that a contest takes from a load.
type row struct {
	name   string
	suffix string // what the table adds to the name
	figure func(usage) float64
	best   float64      // highest or lowest
	marks  map[int]mark // for the ratio to the peer, by the size of the cluster
	keep   mark         // for the ratio to a baseline
}

// Whether the highest or the lowest figure of a row is the best.
const (
	highest = 1.0
	lowest  = -1.0
)

// noise is how much worse than a baseline a figure may be before that counts as a loss.
const noise = 0.05

func rateRow(name string, one, three mark) row {
	marks := map[int]mark{1: one, 3: three}
	return row{name: name, figure: usage.PerSecond, best: highest, marks: marks, keep: atLeast(1 - noise)}
}

// costRow is the CPU time of a request.
func costRow(name string, one mark) row {
	return row{name: name, figure: usage.microsEach, best: lowest, marks: map[int]mark{1: one}, keep: atMost(1 + noise)}
}

// latencyRows returns the median and the 99th percentile. The latter varies too much for a mark.
func latencyRows(name string) []row {
	percentile := func(p float64, keep mark) row {
		figure := func(u usage) float64 { return u.Micros(p) }
		return row{name: fmt.Sprintf("%s, p%g", name, p), figure: figure, best: lowest, keep: keep}
	}
	return []row{percentile(50, atMost(1+noise)), percentile(99, mark{})}
}

func (c *contest) median(row string, of entrant) float64 {
	return median(c.samples[sampleKey{row, of}])
}

// bestPeer returns the peer with the best median in a row.
func (c *contest) bestPeer(row string, best float64) entrant {
	peer := entrant{build: c.rivals[0].name}
	for _, rival := range c.rivals {
		if other := (entrant{build: rival.name}); best*c.median(row, other) > best*c.median(row, peer) {
			peer = other
		}
	}
	return peer
}

// ratios returns the ratio within each round. A change of the machine's speed affects their median less than the ratio
// of the medians.
func (c *contest) ratios(row string, ours, theirs entrant) []float64 {
	return quotients(c.samples[sampleKey{row, ours}], c.samples[sampleKey{row, theirs}])
}

func quotients(dividends, divisors []float64) (list []float64) {
	for i, divisor := range divisors {
		list = append(list, dividends[i]/divisor)
	}
	return list
}

// begin gives a table the title, the note and the header for report.
func (c *contest) begin(t *table, title, note string) {
	var names []string
	for _, peer := range c.rivals {
		names = append(names, peer.name)
	}
	t.peer = strings.Join(names, " and ")
	if len(names) > 1 {
		t.peer = "the best of " + t.peer
	}
	t.title = title
	t.note = "The peer of a row is " + t.peer + ". " + note
	t.head = []string{"", "peer", "its figure"}
	for _, size := range c.sizes {
		t.head = append(t.head, entrant{size: size}.String(), sizeNames[size]+" / peer", "mark")
	}
	t.head = append(t.head, c.baselineHead()...)
}

// report adds rows that compare the working tree with the best peer and with the baselines.
func (c *contest) report(t *table, rows ...row) {
	for _, r := range rows {
		peer := c.bestPeer(r.name, r.best)
		cells := []string{r.name + r.suffix, peer.build, whole(c.median(r.name, peer))}
		for _, size := range c.sizes {
			cells = append(cells, whole(c.median(r.name, entrant{size: size})))
			cells = append(cells, c.ratioCells(t, r.name, size, peer, r.marks[size])...)
		}
		t.row(append(cells, c.baselineCells(t, r)...)...)
	}
}

func (c *contest) baselineHead() (cells []string) {
	for _, baseline := range c.baselines {
		for _, size := range c.sizes {
			cells = append(cells, sizeNames[size]+" / "+baseline.name, "mark")
		}
	}
	return cells
}

func (c *contest) baselineCells(t *table, r row) (cells []string) {
	for _, baseline := range c.baselines {
		for _, size := range c.sizes {
			cells = append(cells, c.ratioCells(t, r.name, size, entrant{baseline.name, size}, r.keep)...)
		}
	}
	return cells
}

// ratioCells returns the ratio of the working tree to another entrant, and its mark. Both are empty if the other has no
// figures.
func (c *contest) ratioCells(t *table, row string, size int, other entrant, m mark) []string {
	ratios := c.ratios(row, entrant{size: size}, other)
	if len(ratios) == 0 {
		return []string{"", ""}
	}
	return []string{withRange(ratios, ratio), t.check(row+", "+sizeNames[size]+" / "+other.build, median(ratios), m)}
}
