package search

import (
	"cmp"
	"errors"
	"iter"

	"redoubt/internal/redis/resp"
	"redoubt/internal/search/aggregate"
)

const (
	// wholeBytesMax is the approximate size limit for an unencoded reply, as measured by aggregate.Row.Bytes. Larger
	// replies are encoded.
	wholeBytesMax = 1 << 20
	// encodedBytesMax is the approximate size limit for buffering an encoded aggregation reply.
	encodedBytesMax = 8 << 20
	// partBytes is the approximate size of one part of an encoded reply.
	partBytes = 64 << 10
)

// streams reports whether the reply may be produced while the client reads it.
func (l *loader) streams() bool {
	return l.reading != nil && !l.reading.InLog() && l.reading.Protocol() != 0
}

// held returns the memory that a search on an index.Reading has needed so far.
func (l *loader) held() int64 { return l.reading.Gathered(l.search.Memory()) }

// encoder collects results in one RESP version.
type encoder struct {
	protocol int
	parts    []resp.Reply
	bytes    int64 // of parts
	results  int64 // including those of the parts that were taken
}

// add appends a result, which is given as its names and values in RESP3.
func (e *encoder) add(pairs ...resp.Reply) {
	if len(e.parts) == 0 || len(e.parts[len(e.parts)-1].Bytes) >= partBytes {
		e.parts = append(e.parts, resp.NewEncoded(nil))
	}
	part := &e.parts[len(e.parts)-1].Bytes
	before := len(*part)
	if e.protocol == 3 {
		*part = resultMap(pairs...).Append(*part, e.protocol)
	} else {
		for i := 1; i < len(pairs); i += 2 {
			*part = pairs[i].Append(*part, e.protocol)
		}
	}
	e.bytes += int64(len(*part) - before)
	e.results++
}

func (e *encoder) addRow(row resp.Reply) { e.add(rowPairs(row)...) }

func (e *encoder) take() (parts []resp.Reply) {
	parts = e.parts
	e.parts = nil
	e.bytes = 0
	return parts
}

// longReply is a reply whose results are sent in parts.
type longReply struct {
	encoder
	format       format
	total, count int64
	width        int64 // the elements of a result in RESP2

	// These are needed unless the encoder has all results.
	fill  func() error // adds at least one result
	close func()
	held  int64 // the memory that fill needs
}

func (r *longReply) reply() resp.Reply {
	s := &resp.Stream{Kind: resp.Array, Len: r.count, Next: r.next, Close: r.end, Held: r.bytes + r.held}
	if r.protocol == 3 {
		return resultsMap(r.format, r.total, resp.NewStream(s))
	}
	r.parts = append([]resp.Reply{resp.NewInt(r.total)}, r.parts...)
	s.Len = 1 + r.count*r.width
	return resp.NewStream(s)
}

func (r *longReply) next() (_ []resp.Reply, err error) {
	if len(r.parts) == 0 && r.results < r.count {
		err = r.fill()
	}
	return r.take(), err
}

func (r *longReply) end() {
	if r.close != nil {
		r.close()
	}
	*r = longReply{} // a request keeps its replies until the last one is written
}

// stream returns a reply that begins with some results, and loads the others from a snapshot.
func (c *searchCall) stream(l *loader, columns []column, first [][]resp.Reply, rest []result, total int64) resp.Reply {
	l.forgetDocument()
	snapshot := l.reading.Keep(func() {})
	r := &longReply{
		encoder: encoder{protocol: l.reading.Protocol()},
		format:  c.format,
		total:   total,
		count:   int64(len(first) + len(rest)),
		width:   int64(len(first[0]) / 2),
		close:   snapshot.Close,
		held:    l.held(),
	}
	for _, pairs := range first {
		r.add(pairs...)
	}
	r.fill = func() error {
		return snapshot.Resume(func() {
			for ; len(rest) > 0 && r.bytes < partBytes; rest = rest[1:] {
				pairs, _ := c.load(l, columns, rest[0])
				r.add(pairs...)
			}
			l.forgetDocument()
		})
	}
	return r.reply()
}

// A starter prepares a run of an aggregation. All runs have the same rows.
type starter func() (*loader, iter.Seq[aggregate.Row])

// stream returns an aggregation's rows without holding them all in memory. A RESP array starts with its length and
// cannot end in an error, so rows that do not fit are only counted, and a second run recomputes them as they are sent.
func (c *aggregateCall) stream(l *loader, rows iter.Seq[aggregate.Row], again starter) resp.Reply {
	r := &longReply{encoder: encoder{protocol: l.reading.Protocol()}, format: c.format, width: 1}
	if c.withSortKeys {
		r.width++
	}
	var values []resp.Reply
	size, fits := int64(0), true
	for row := range rows {
		l.env.Meter.AddByteCost(row.Bytes())
		r.count++
		if !fits {
			if c.format == expandedFormat {
				l.rowReply(row) // the second run can't report that a row is too large
			}
			continue
		}
		reply, bytes := l.rowReply(row)
		size += bytes
		values = append(values, reply)
		if size > wholeBytesMax {
			for _, value := range values {
				r.addRow(value)
			}
			values = values[:0]
			fits = r.bytes < l.held() || r.bytes < encodedBytesMax && l.reading.HasRoom(r.bytes)
		}
	}
	r.total = max(l.env.Total, r.count)
	if size <= wholeBytesMax || l.env.Err() != nil {
		return rowsReply(c.format, r.total, values)
	}
	if r.results < r.count {
		c.timeout = 0
		r.repeat(l, again)
	}
	return r.reply()
}

var errOtherRows = errors.New("an aggregation has come to another result on the same state")

// repeat replaces the results by those of a second run on a snapshot.
func (r *longReply) repeat(l *loader, again starter) {
	second := &pausable[aggregate.Row]{values: func(yield func(aggregate.Row) bool) {
		var rows iter.Seq[aggregate.Row]
		l, rows = again()
		rows(yield)
	}}
	l.forgetDocument()
	snapshot := l.reading.Keep(second.stop)
	r.encoder = encoder{protocol: r.protocol}
	r.close = snapshot.Close
	r.held = pausedBytes + l.held()
	r.fill = func() error {
		err := snapshot.Resume(func() {
			second.run(func(row aggregate.Row) bool {
				reply, _ := l.rowReply(row)
				r.addRow(reply)
				return r.bytes < partBytes && r.results < r.count
			})
			l.forgetDocument()
		})
		if r.bytes == 0 {
			return cmp.Or(err, errOtherRows)
		}
		return err
	}
}
