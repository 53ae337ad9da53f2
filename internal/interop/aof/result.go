package aof

import (
	"bytes"
	"cmp"
	"strconv"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// Result passes the final search indexes, keys and libraries to h as if they had been read from a dump. End must be
// called first.
func (r *Replay) Result(h Handler) error {
	if err := r.indexes(h); err != nil {
		return err
	}
	for db := range r.dbs.ofFiles {
		if err := r.keys(db, h); err != nil {
			return err
		}
	}
	payload, err := r.read(0, "FUNCTION", []byte("DUMP"))
	if err != nil {
		return err
	}
	sources, err := rdb.Functions(text(&payload))
	for _, source := range sources {
		if err := h.Library(source); err != nil {
			return err
		}
	}
	return err
}

func (r *Replay) indexes(h Handler) error {
	names, err := r.read(0, "FT._LIST")
	if err != nil {
		return err
	}
	for i := range names.Elems {
		name := text(&names.Elems[i])
		info, err := r.read(0, "FT.INFO", name)
		if err != nil {
			return err
		}
		x, _ := rebuild.IndexOfInfo(string(name), asReceived(&info)) // the replay always lists aliases
		synonyms, err := r.read(0, "FT.SYNDUMP", name)
		if err != nil {
			return err
		}
		x.AddSynonyms(asReceived(&synonyms))
		if err := h.Index(&x); err != nil {
			return err
		}
	}
	return nil
}

// asReceived returns a reply as a client gets it in RESP2.
func asReceived(r *resp.Reply) any {
	r = r.In(2)
	switch r.Kind {
	case resp.Array, resp.Map, resp.Set:
		list := make([]any, len(r.Elems))
		for i := range list {
			list[i] = asReceived(&r.Elems[i])
		}
		return list
	case resp.Integer:
		return r.Int
	case resp.Double:
		return cmp.Or(r.Text, strconv.FormatFloat(r.Float, 'g', -1, 64))
	}
	return text(r)
}

func (r *Replay) keys(db int, h Handler) error {
	for cursor := []byte("0"); ; {
		page, err := r.read(db, "SCAN", cursor, []byte("COUNT"), []byte("1000"))
		if err != nil {
			return err
		}
		for i := range page.Elems[1].Elems {
			e, err := r.entry(db, text(&page.Elems[1].Elems[i]))
			if err == nil {
				err = h.Key(e)
			}
			if err != nil {
				return err
			}
		}
		cursor = text(&page.Elems[0])
		if string(cursor) == "0" {
			return nil
		}
	}
}

func (r *Replay) entry(db int, key []byte) (*rdb.Entry, error) {
	at, err := r.read(db, "PEXPIRETIME", key)
	if err != nil {
		return nil, err
	}
	e := &rdb.Entry{DB: r.dbs.ofFiles[db], Key: key, ExpireAt: max(at.Int, 0)}
	dump, err := r.read(db, "DUMP", key)
	// If the state machine is healthy, DUMP itself has refused: the value is too large. The handler skips an entry
	// without a value.
	if err != nil && r.state.Err() == nil {
		return e, nil
	}
	if payload := text(&dump); err == nil {
		e.Value = payload[:len(payload)-rdb.TailSize]
	}
	return e, err
}

// text returns a copy of a string in a reply.
func text(r *resp.Reply) []byte {
	if r.Bytes == nil {
		return []byte(r.Text)
	}
	return bytes.Clone(r.Bytes)
}
