package heap

import (
	"bytes"
	"cmp"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/batchrepr"

	"github.com/miracledb/miracledb/internal/delta"
)

// rowRun is a range of the Pebble batch's bytes that holds rows of one relation which are not yet in Batch.overlay, the map through which a
// batch reads its own writes. They are added to it on the first read. Most batches never read what Rewrite has written, and filling the
// overlay would cost more than the writes.
type rowRun struct {
	from, to int
	at       delta.Position   // the Position of the rows' undo records
	each     []delta.Position // if not nil, that Position for each row, instead of at
}

// addRunsToOverlay adds the rows of a relation's runs to b.overlay, so that the batch can read them.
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
			_ = b.fail(err) // Commit returns it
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

// readWeightedRows reads the Old row of each edit that has a Weight from the store. The keys ascend, so they share most seeks.
func (s *Store) readWeightedRows(rel delta.RelationID, edits []Edit) error {
	p, err := s.newProbe(spaceRow, rel)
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
