package rdb

// FileStream is a stream that is read while it is written.
type FileStream struct {
	Info    *StreamInfo // without its Groups
	Entries Counted[StreamEntry]
	Bytes   int64 // of all fields and values, or more
	Groups  Counted[FileGroup]
}

// StreamEntry is an entry of a stream. Fields and values alternate.
type StreamEntry struct {
	ID     StreamID
	Fields [][]byte
}

// FileGroup is a consumer group of a FileStream.
type FileGroup struct {
	Name        []byte
	LastID      StreamID
	EntriesRead int64
	Pending     Counted[Pending] // without their Consumer
	Consumers   Counted[FileConsumer]
}

// FileConsumer is a consumer with the ids of its pending entries.
type FileConsumer struct {
	Consumer
	Pending Counted[StreamID]
}

// Stream writes a stream, omitting anything the format cannot represent. Only Redis86 supports producers.
func (w *Writer) Stream(key Key, s *FileStream) {
	switch {
	case s.Info.Producers != nil:
		w.begin(key, typeStream4)
	case w.format == Redis70:
		w.begin(key, typeStream2)
	default:
		w.begin(key, typeStream3)
	}
	writeAll(w, s.nodes(), func(n *streamNode) {
		w.string(appendRawID(nil, n.name))
		w.string(n.listpack())
	})
	w.b = s.Info.appendCounters(w.b, uint64(s.Entries.Len))
	writeAll(w, s.Groups, w.group)
	if s.Info.Producers != nil {
		w.b = s.Info.Producers.append(w.b)
	}
}

// fileNodeBytes is the size of fields and values at which a listpack in a file is closed.
const fileNodeBytes = 64 << 10

// nodes packs the entries into listpacks. The format requires the listpack count up front, but computing it would cost
// as much as encoding them. nodes therefore declares an upper bound and puts one of the final entries in each surplus
// listpack.
func (s *FileStream) nodes() Counted[*streamNode] {
	count := min(s.Entries.Len, (s.Entries.Len+streamNodeEntries-1)/streamNodeEntries+s.Bytes/fileNodeBytes)
	return Counted[*streamNode]{count, func(yield func(*streamNode) bool) {
		node, size := &streamNode{}, 0
		nodesLeft, entriesLeft := count, s.Entries.Len
		for e := range s.Entries.All {
			node.add(e.ID, e.Fields)
			for _, field := range e.Fields {
				size += len(field)
			}
			entriesLeft--
			if node.entries < streamNodeEntries && size < fileNodeBytes && entriesLeft >= nodesLeft {
				continue
			}
			if !yield(node) {
				return
			}
			node, size = &streamNode{b: node.b[:0]}, 0
			nodesLeft--
		}
	}}
}

func (w *Writer) group(g FileGroup) {
	w.string(g.Name)
	w.b = appendLength(appendID(w.b, g.LastID), uint64(g.EntriesRead))
	writeAll(w, g.Pending, func(p Pending) { w.b = p.append(w.b) })
	writeAll(w, g.Consumers, func(c FileConsumer) {
		w.string(c.Name)
		w.uint64(uint64(c.SeenTime))
		if w.format != Redis70 {
			w.uint64(uint64(c.ActiveTime))
		}
		writeAll(w, c.Pending, func(id StreamID) { w.b = appendRawID(w.b, id) })
	})
}
