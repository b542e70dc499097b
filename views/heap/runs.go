package heap

import (
	"bytes"
	"cmp"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/miracledb/miracledb/internal/delta"
)

// rowRun is a range of the Pebble batch's bytes that holds rows of one relation. Those rows are not yet in Batch.overlay, the map through
// which a batch reads its own writes, and are added to the map by the first read. Most batches never read what Rewrite has written, and
// filling the map at once would cost more than the writes.
type rowRun struct {
	from, to int
	at       delta.Position   // the Position of the append that wrote the rows and their undo records
	each     []delta.Position // that Position for each row, if the rows may come from several appends; it overrides at
}

// addRunsToOverlay makes the rows of rel that Write and Rewrite have written readable by the batch. Those methods skip b.overlay, the map
// through which the batch reads its own writes.
func (b *Batch) addRunsToOverlay(rel delta.RelationID) {
	for _, run := range b.runs[rel] {
		b.addRunToOverlay(run)
	}
	delete(b.runs, rel)
}

func (b *Batch) addRunToOverlay(run rowRun) {
	for r := batchrepr.Reader(b.b.Repr()[run.from:run.to]); ; {
		kind, key, value, ok, err := r.Next()
		if !ok {
			_ = b.fail(err) // The batch remembers an error, and Commit returns it.
			return
		}
		w := &overlayEntry{undoAt: run.at}
		if run.each != nil {
			w.undoAt, run.each = run.each[0], run.each[1:]
		}
		if kind == pebble.InternalKeyKindSet {
			w.value = append([]byte{}, value...)
		}
		b.overlay[string(key)] = w
	}
}

// readWeightedRows sets the Old field of each edit that has a Weight to the value that the store has for the edit's key. The keys must
// ascend, so that one iterator finds them with few seeks.
func (s *Store) readWeightedRows(rel delta.RelationID, edits []Edit) error {
	p, err := newProbe(s.db, spaceRow, rel)
	if err != nil {
		return err
	}
	for i := 0; i < len(edits) && err == nil; i++ {
		if e := &edits[i]; e.Weight != 0 {
			e.Old = nil
			if p.find(e.Key) {
				e.Old, err = p.it.ValueAndErr()
				e.Old = bytes.Clone(e.Old)
			} else {
				err = p.it.Error()
			}
		}
	}
	wrapErr := wrap("read", err)
	closeErr := p.close()
	return cmp.Or(wrapErr, closeErr)
}
