package resp

// Stream is an aggregate or a string that is too large to hold in memory, and is produced while it is written.
type Stream struct {
	Kind Kind  // Array, Set, Map, Pairs, PairMap or Bulk
	Len  int64 // element count, as in Reply.Len; byte count for a Bulk
	// Next returns the next elements, or the pieces of a Builder, and none after the last one. For a Map or Pairs it
	// returns whole pairs. The slice is valid until Next is called again, and so are the elements of a Bulk, which are
	// the parts of its text, in their Bytes. After an error the reply cannot be completed, and the client has to be
	// disconnected.
	Next func() ([]Reply, error)
	// Close releases the source of the elements. It may be called more than once.
	Close func()
	// Held is the size of elements that are in memory already. It counts against the bounds of the log, so it must not
	// change within a cluster version.
	Held int64
	// Deferred is set if the reply takes almost no memory until its first part is requested.
	Deferred bool
	// Source optionally exposes the underlying producer, for receivers that can read it directly.
	Source interface{ Close() }
}

// NewStream returns an aggregate or string reply that is produced while it is written.
func NewStream(s *Stream) Reply { return Reply{Kind: s.Kind, Stream: s} }

// Parts returns a Bulk reply's contents as a Stream. The reply must use Bytes or Stream.
func (r *Reply) Parts() *Stream {
	if r.Stream != nil {
		return r.Stream
	}
	rest := []Reply{*r}
	next := func() (part []Reply, _ error) {
		part, rest = rest, nil
		return part, nil
	}
	return &Stream{Kind: Bulk, Len: int64(len(r.Bytes)), Next: next, Close: func() {}}
}

// AsStream returns the elements of an aggregate, or the text of a Bulk with Bytes, as a Stream. It returns nil for
// other replies.
func (r *Reply) AsStream() *Stream {
	switch {
	case r.Stream != nil || r.Kind == Bulk && len(r.Bytes) > 0:
		return r.Parts()
	case len(r.Elems) == 0 || r.Kind == Either:
		return nil
	}
	whole := *r
	rest, _ := r.written()
	next := func() (part []Reply, _ error) {
		part, rest = rest, nil
		return part, nil
	}
	return &Stream{Kind: r.Kind, Len: r.Len(), Next: next, Close: whole.Drop}
}

// AppendHead appends the RESP header that precedes the elements.
func (s *Stream) AppendHead(dst []byte, proto int) []byte {
	mark, count := aggregateMark(s.Kind, int(s.Len), proto)
	return appendNumber(dst, mark, int64(count))
}

// PartBytes is the size threshold for flushing part of a reply to its Sink.
const PartBytes = 256 << 10

// Sink takes long replies in parts.
type Sink interface {
	// TakePart receives encoded bytes, and returns the buffer for the following ones. With wait, it first blocks until
	// the client has read most of the earlier parts. An error means that the rest of the reply is not wanted.
	TakePart(part []byte, wait bool) (next []byte, err error)
}

// AppendTo is like Append, but handles replies of any length by flushing each completed part to sink. After an error
// from the sink or a Stream, the rest of the reply is dropped.
func (r *Reply) AppendTo(dst []byte, proto int, sink Sink) ([]byte, error) {
	if r.Kind == None {
		return dst, nil
	}
	w := partWriter{dst: dst, proto: proto, sink: sink}
	err := w.write(r)
	if err != nil {
		r.Drop()
	}
	return w.dst, err
}

// partWriter writes one reply.
type partWriter struct {
	dst     []byte
	proto   int
	sink    Sink
	streams int // nesting depth of the streams being written
}

func (w *partWriter) write(r *Reply) error {
	switch {
	case r.Stream != nil:
		return w.writeStream(r.Stream)
	case r.Kind == Either:
		return w.write(r.In(w.proto))
	case len(r.Elems) > 0:
		elems, count := r.written()
		mark, count := aggregateMark(r.Kind, count, w.proto)
		w.dst = appendNumber(w.dst, mark, int64(count))
		return w.writeElems(r.Kind, elems)
	case r.pooled:
		w.dst = append(w.dst, r.Bytes...)
		recycle(r.Bytes)
		*r = Reply{}
		return w.flush()
	case r.Kind == Encoded:
		return w.writeText(r.Bytes)
	case r.Kind == Bulk && len(r.Bytes) > PartBytes:
		return w.writeBytes(r.Bytes)
	}
	w.dst = r.append(w.dst, w.proto)
	return w.flush()
}

// flush passes the buffer to the sink if it holds at least a part.
func (w *partWriter) flush() (err error) {
	if len(w.dst) >= PartBytes {
		w.dst, err = w.sink.TakePart(w.dst, w.streams > 0)
	}
	return err
}

func (w *partWriter) writeStream(s *Stream) error {
	w.streams++
	w.dst = s.AppendHead(w.dst, w.proto)
	if err := s.EachPart(func(elems []Reply) error { return w.writePart(s.Kind, elems) }); err != nil {
		return err
	}
	w.streams--
	if s.Kind == Bulk {
		w.dst = append(w.dst, crlf...)
	}
	s.Close()
	return nil
}

// writePart writes what a stream has returned.
func (w *partWriter) writePart(kind Kind, elems []Reply) error {
	if kind != Bulk {
		return w.writeElems(kind, elems)
	}
	for i := range elems {
		if err := w.writeText(elems[i].Bytes); err != nil {
			return err
		}
	}
	return nil
}

func (w *partWriter) writeElems(kind Kind, elems []Reply) error {
	nested := needsPairHeads(kind, elems, w.proto)
	for i := range elems {
		if nested && i%2 == 0 {
			w.dst = append(w.dst, pairHead...)
		}
		if err := w.write(&elems[i]); err != nil {
			return err
		}
	}
	return nil
}

func (w *partWriter) writeBytes(b []byte) error {
	w.dst = appendNumber(w.dst, '$', int64(len(b)))
	if err := w.writeText(b); err != nil {
		return err
	}
	w.dst = append(w.dst, crlf...)
	return nil
}

func (w *partWriter) writeText(b []byte) error {
	for len(b) > 0 {
		n := min(len(b), PartBytes)
		w.dst = append(w.dst, b[:n]...)
		b = b[n:]
		if err := w.flush(); err != nil {
			return err
		}
	}
	return nil
}

// Drop closes the streams of a reply that will not be written.
func (r *Reply) Drop() {
	if r.Stream != nil {
		r.Stream.Close()
	}
	for i := range r.Elems {
		r.Elems[i].Drop()
	}
}

// Whole returns the reply with all elements and strings in memory.
func (r Reply) Whole() (Reply, error) {
	err := r.gather()
	if err != nil {
		r.Drop()
	}
	return r, err
}

// gather replaces streams by their elements. It modifies nothing else, because an application may give the same reply
// to many concurrent callers.
func (r *Reply) gather() error {
	if s := r.Stream; s != nil && s.Kind == Bulk {
		defer s.Close()
		r.Stream, r.Bytes = nil, make([]byte, 0, s.Len)
		return s.EachPart(func(elems []Reply) error {
			for i := range elems {
				r.Bytes = append(r.Bytes, elems[i].Bytes...)
			}
			return nil
		})
	} else if s != nil {
		defer s.Close()
		r.Stream, r.Elems = nil, make([]Reply, 0, s.Len)
		if err := s.EachPart(func(elems []Reply) error {
			r.Elems = append(r.Elems, elems...)
			return nil
		}); err != nil {
			return err
		}
	}
	for i := range r.Elems {
		if err := r.Elems[i].gather(); err != nil {
			return err
		}
	}
	return nil
}

// EachPart calls fn with the elements, part by part, until there are no more or fn fails.
func (s *Stream) EachPart(fn func(elems []Reply) error) error {
	for {
		elems, err := s.Next()
		if err != nil || len(elems) == 0 {
			return err
		}
		if err := fn(elems); err != nil {
			return err
		}
	}
}

// append appends the whole reply. After an error it is cut short.
func (s *Stream) append(dst []byte, proto int) []byte {
	w := partWriter{dst: dst, proto: proto, sink: noSink{}}
	_ = w.writeStream(s)
	s.Close()
	return w.dst
}

// noSink leaves all parts in one buffer.
type noSink struct{}

func (noSink) TakePart(part []byte, _ bool) ([]byte, error) { return part, nil }
