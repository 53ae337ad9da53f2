package resp

// DeferredBytes is the estimated memory use of a Deferred Stream.
const DeferredBytes = 8 << 10

// Memory estimates the bytes that a reply holds until it is written. Text shared with the cache is included, because
// the cache may evict it in the meantime.
func (r *Reply) Memory() int64 {
	size := int64(replyBytes + len(r.Bytes) + len(r.Text))
	if r.Kind == Encoded && cap(r.Bytes) == pieceBytes {
		size = replyBytes + pieceBytes
	}
	if r.Stream != nil && r.Stream.Deferred {
		return DeferredBytes
	}
	if r.Stream != nil {
		return size + PartBytes + r.Stream.Held
	}
	for i := range r.Elems {
		size += r.Elems[i].Memory()
	}
	return size
}
