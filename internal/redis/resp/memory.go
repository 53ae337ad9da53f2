package resp

// DeferredBytes is about the memory of a Stream that is Deferred.
const DeferredBytes = 8 << 10

// Memory returns about how many bytes a reply takes until it is written. Text counts even if the reply shares it with
// the cache, which may drop it meanwhile.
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
