package broker

import (
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/journal"
)

// This file is the group commit of a single node. An item is one append or other change of the log's state that has been ordered. The items
// that have gathered are written to the journal (the write-ahead log) as one entry, synced once, and then shown to readers.

// maxKeptBuffer is the largest buffer of a payload that is kept for the next one.
const maxKeptBuffer = 4 << 20

// localWriter is the writer of a single node: the appends that have gathered become one journal entry and one sync.
type localWriter struct {
	broker *Broker
	buffer []byte
	// unmarked is set while the journal's last entry has no entry after it that proves that it was synced. The method idle then writes one.
	unmarked bool
}

// commit writes as many items as fit to the journal, syncs it, and makes them visible to readers. It returns how many items it has handled. On a
// full disk it refuses them all. The method write (once.go) calls it.
func (w *localWriter) commit(items []*item) (n int, err error) {
	b, term := w.broker, uint64(w.broker.LeaderEpoch())
	w.unmarked = true
	// The journal follows the segments, because only their uncached bytes bring the checkpoint forward (uncachedWork).
	b.journal.BypassCache(b.flusher.isBypassingCache.Load())
	if n, err = w.writeGroup(term, items); err == nil {
		err = b.journal.Sync()
	}
	switch {
	case err != nil && isOutOfResources(err):
		b.revert(items, resourceError(b.opts.Dir, "nothing was written: %w", err))
		return len(items), nil
	case err != nil:
		// The entry may have reached the disk despite the error, so the outcome is unknown (SQLSTATE 08007).
		unknown := errs.New(errs.Unknown, "the outcome of the write is not known: %w", err)
		for _, it := range items[:n] {
			it.complete(unknown)
		}
		b.refuse(items[n:], errs.New(errs.Unavailable, "the log has stopped: %w", err))
		return 0, err
	}
	for _, it := range items[:n] {
		// The journal's end is the place of the next entry, so the entry that was just written has the index before it.
		it.entry.Term, it.entry.Index = term, b.journal.End().Index-1
	}
	b.publishing.Lock()
	defer b.publishing.Unlock()
	b.publish(items[:n])
	return n, nil
}

// writeGroup writes one entry with as many items as fit, or the entries of one append that is larger than an entry.
func (w *localWriter) writeGroup(term uint64, items []*item) (n int, err error) {
	j, most := w.broker.journal, w.broker.opts.maxPayload()
	n, size := countFittingItems(items, most)
	// The first item is an append that does not fit one entry.
	if n == 0 {
		return 1, encodeLarge(items[0], most, w.begin, func(p []byte) error {
			w.buffer = p
			return j.Write(term, p)
		})
	}
	// Some batches are already synced in their segments (once.go), so the entry has references in place of their bytes.
	if written := countWritten(items[:n]); written > 0 {
		p, err := encodeReferring(w.begin()[:journal.EntryHeaderSize], items[:n], written)
		if err != nil {
			return n, err
		}
		if cap(p) <= maxKeptBuffer {
			w.buffer = p
		}
		return n, j.Write(term, p)
	}
	// The journal copies each batch from where it is. Only the fields between the batches are encoded in the buffer.
	return n, j.WritePieces(term, journal.EntryHeaderSize+size, func(yield func([]byte) bool) {
		p := w.begin()
		for _, it := range items[:n] {
			p = encodeItemFields(p, it)
			for i := range it.entry.Batches {
				b := &it.entry.Batches[i]
				if p = encodeBatchFields(p, b); !yield(p) || !yield(b.Batch) {
					return
				}
				p = p[:0]
			}
		}
		w.buffer = p
		yield(p)
	})
}

// begin starts a payload in the buffer, after room for the entry's header.
func (w *localWriter) begin() []byte {
	if cap(w.buffer) < journal.EntryHeaderSize {
		w.buffer = make([]byte, journal.EntryHeaderSize, 64<<10)
	}
	return append(w.buffer[:journal.EntryHeaderSize], bodyVersion)
}

// idle writes a mark: an empty entry which shows recovery that the entry before it was synced, so that damage there is not taken for a torn
// write. The mark itself needs no sync.
func (w *localWriter) idle() error {
	if !w.unmarked {
		return nil
	}
	w.unmarked = false
	if err := w.broker.journal.Mark(uint64(w.broker.LeaderEpoch())); err != nil && !isOutOfResources(err) {
		return err
	}
	return nil
}

func (w *localWriter) finish() error {
	w.unmarked = true
	if err := w.idle(); err != nil {
		return err
	}
	return w.broker.journal.Sync()
}
