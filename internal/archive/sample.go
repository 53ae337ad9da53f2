package archive

import (
	"cmp"
	"context"
	"io"
	"slices"
)

// Sample checks with a few small downloads that the state at an index can be restored: that a base snapshot has all of
// its files, and that the private keys open both that base snapshot and the log after it. It returns the size of
// that snapshot.
func (h *History) Sample(ctx context.Context, index uint64) (bytes int64, _ error) {
	bases, err := h.BasesFor(index)
	for _, b := range bases {
		var m Manifest
		m, err = h.Manifest(ctx, b)
		if err == nil {
			err = h.sampleBase(ctx, m)
		}
		if err == nil {
			return m.Bytes(), h.sampleLog(ctx, b.Index+1, index)
		}
		if !IsLoss(err) {
			break
		}
	}
	return 0, err
}

func (h *History) sampleBase(ctx context.Context, m Manifest) error {
	err := checkFiles(ctx, h.store, m, func(name string) error { // a listing does not show whether an object was thawed
		object, _, err := h.store.Get(ctx, name)
		if err != nil {
			return getError(name, err)
		}
		return object.Close()
	})
	if err != nil {
		return err
	}
	smallest := slices.MinFunc(m.Files, func(a, b File) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return h.downloadFile(ctx, smallest, io.Discard, func(int64) {})
}

func (h *History) sampleLog(ctx context.Context, first, last uint64) error {
	if first > last {
		return nil
	}
	for _, index := range []uint64{first, last} {
		for _, err := range h.Read(ctx, index, index) {
			if err != nil {
				return err
			}
		}
	}
	return nil
}
