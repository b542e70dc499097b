package heap

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// This file writes many changes of one relation at once. A Run collects them in the order of their appends. Batch.Write sorts them by key,
// reads the old rows in one ascending pass, and writes only the last row of each key. Each append still gets its own undo records, which
// have the rows from before it.

// Run gathers changes of one keyed relation in the order of their appends, for Batch.Write. A key may change several times.
type Run struct {
	Edits   []Edit
	origins []origin // origins[i] identifies the append that made Edits[i].
	order   []SortKey
	appends []delta.Position
}

// origin is what Run.Add was told about an edit.
type origin struct {
	append   int32 // an index of Run.appends
	oldKnown bool
}

// Add adds a change that the append at pos has made. oldKnown says that e.Old is the key's row before the change, which saves a read.
// The run keeps the bytes of e.
func (r *Run) Add(pos delta.Position, e Edit, oldKnown bool) {
	if n := len(r.appends); n == 0 || r.appends[n-1] != pos {
		r.appends = append(r.appends, pos)
	}
	if n := len(r.Edits); n == cap(r.Edits) { // double the capacity, because append grows a large slice by only a quarter
		r.Edits, r.origins = slices.Grow(r.Edits, n+8), slices.Grow(r.origins, n+8)
	}
	r.origins = append(r.origins, origin{append: int32(len(r.appends) - 1), oldKnown: oldKnown})
	r.Edits = append(r.Edits, e)
}

// maxRunBatches limits the size of a run that Write keeps in memory, as a multiple of Options.Batch. A larger run is written key by key,
// because a batch cannot spill in the middle of a run.
const maxRunBatches = 2

// errOldRowsTooLarge ends the reading of a run's old rows.
var errOldRowsTooLarge = errors.New("the old rows do not fit in memory")

// Write has the effect of a Set or Delete for each edit of a run, at the edit's Position. It reads the old rows in key order, and writes
// each key once. The batch must have reached the run's last append, and must not have written to rel since the run began.
//
// done gets the edits in their order, each with its Old row, and may keep them. If the old rows take more than maxOld bytes, the run is
// written in parts, and done is called after each.
func (b *Batch) Write(rel delta.RelationID, r *Run, maxOld int, done func([]Edit) error) error {
	// afterWrite spills a batch that earlier runs have filled, because writeInMemory cannot.
	if err := b.afterWrite(nil); err != nil || len(r.Edits) == 0 {
		return err
	}
	r.order = SortByKey(nil, r.Edits)
	size, err := b.readOld(rel, r, maxOld)
	switch {
	case err == errOldRowsTooLarge:
		for _, half := range r.halve() {
			if err := b.Write(rel, half, maxOld, done); err != nil {
				return err
			}
			*half = Run{}
		}
		return nil
	case err != nil:
		return err
	case b.spilled != nil || size > maxRunBatches*int(b.store.opts.Batch):
		err = b.writeKeyByKey(rel, r)
	default:
		err = b.writeInMemory(rel, r)
	}
	if err != nil {
		return err
	}
	return done(r.Edits)
}

// halve moves the edits to two runs that share no memory, and forgets the old rows that have been read.
func (r *Run) halve() [2]*Run {
	halves := [2]*Run{{}, {}}
	for i, e := range r.Edits {
		o := r.origins[i]
		if !o.oldKnown {
			e.Old = nil
		}
		halves[2*i/len(r.Edits)].Add(r.appends[o.append], e, o.oldKnown)
	}
	*r = Run{}
	return halves
}

// writeInMemory writes a sorted run whose Old rows are set, with its undo records in blocks.
func (b *Batch) writeInMemory(rel delta.RelationID, r *Run) error {
	undo, err := b.writeRows(rel, r)
	w := b.newUndoWriter(rel, b.buffers.block, func(key, value []byte) error { return b.b.Set(key, value, nil) })
	for i, edits := range undo {
		w.pos = r.appends[i]
		b.undoRecords += len(edits)
		for _, at := range edits {
			if err == nil {
				err = w.add(r.Edits[at].Key, r.Edits[at].Old)
			}
		}
		if err == nil {
			err = w.flush()
		}
	}
	if cap(w.block) <= maxKeptBlockBytes {
		b.buffers.block = w.block
	}
	return b.fail(err)
}

// writeKeyByKey is writeInMemory for a batch that may spill at any key.
func (b *Batch) writeKeyByKey(rel delta.RelationID, r *Run) error {
	defer func(pos delta.Position) { b.pos = pos }(b.pos)
	for _, entry := range r.order {
		e := &r.Edits[entry.Index]
		b.pos = r.appends[r.origins[entry.Index].append]
		if err := b.replace(rel, e.Key, e.Old, b.overlay[string(b.fullKey(spaceRow, rel, e.Key))], e.Row); err != nil {
			return err
		}
		var change batchStats
		if change.add(e) {
			b.addStats(rel, change.Rows, int(change.Bytes))
		}
	}
	return nil
}

// readOld sets the Old rows of a sorted run, and returns the bytes of its keys and rows. It fails with errOldRowsTooLarge if it would have to read
// another row after maxOld bytes.
func (b *Batch) readOld(rel delta.RelationID, r *Run, maxOld int) (size int, err error) {
	stored := b.newAscendingReader(spaceRow, rel)
	for entries := range groupByKey(r.order, r.Edits) {
		first := &r.Edits[entries[0].Index]
		row := first.Old
		if !r.origins[entries[0].Index].oldKnown || b.store.opts.VerifyOld {
			if maxOld < 0 {
				err = errOldRowsTooLarge
				break
			}
			if row, err = stored.read(first.Key); err != nil {
				break
			}
			maxOld -= len(row)
		}
		for _, entry := range entries {
			e := &r.Edits[entry.Index]
			if b.store.opts.VerifyOld && r.origins[entry.Index].oldKnown && !bytes.Equal(e.Old, row) {
				return 0, errors.Join(errs.New(errs.Internal, "heap: key %x of relation %d has row %x, and not %x", e.Key, rel, row, e.Old), stored.close())
			}
			e.Old, row = row, e.Row
			size += 2*len(e.Key) + len(e.Old) + len(e.Row)
		}
	}
	closeErr := stored.close()
	return size, cmp.Or(err, closeErr)
}

// writeRows writes the last row of each key of a sorted run. For each append it returns the edits that need an undo record, in key order.
func (b *Batch) writeRows(rel delta.RelationID, r *Run) (undo [][]int32, err error) {
	undo = make([][]int32, len(r.appends))
	_, again := b.undoRelations[rel] // The batch has written to rel before, so a key may already have an undo record.
	// written locates these rows in the Pebble batch, so that a later read can add them to b.overlay.
	written := rowRun{from: b.b.Len(), each: make([]delta.Position, 0, len(r.Edits))}
	var sum batchStats
	for entries := range groupByKey(r.order, r.Edits) {
		last := &r.Edits[entries[len(entries)-1].Index]
		pebbleKey := b.fullKey(spaceRow, rel, last.Key)
		before := sum.written
		var undoAt delta.Position
		if again && b.overlay[string(pebbleKey)] != nil {
			undoAt = b.overlay[string(pebbleKey)].undoAt
		}
		for _, entry := range entries {
			appendIndex := r.origins[entry.Index].append
			hasEffect := sum.add(&r.Edits[entry.Index])
			if hasEffect && r.appends[appendIndex] != undoAt { // Only an append's first change of the key needs an undo record.
				undoAt = r.appends[appendIndex]
				undo[appendIndex] = append(undo[appendIndex], int32(entry.Index))
			}
		}
		if sum.written == before {
			continue
		}
		written.each = append(written.each, undoAt)
		if err != nil {
			continue
		}
		if last.Row == nil {
			err = b.b.Delete(pebbleKey, nil)
		} else {
			err = b.b.Set(pebbleKey, last.Row, nil)
		}
	}
	written.to = b.b.Len()
	if sum.written > 0 {
		b.runs[rel] = append(b.runs[rel], written)
		b.undoRelations[rel] = nil
		st := b.countsOf(rel)
		st.Rows += sum.Rows
		st.Bytes += sum.Bytes
		st.written += sum.written
	}
	return undo, err
}

// add counts an edit, and reports whether the key has a row before or after it.
func (c *batchStats) add(e *Edit) bool {
	if e.Old == nil && e.Row == nil {
		return false
	}
	c.written++
	if e.Old != nil {
		c.Rows, c.Bytes = c.Rows-1, c.Bytes-int64(len(e.Key)+len(e.Old))
	}
	if e.Row != nil {
		c.Rows, c.Bytes = c.Rows+1, c.Bytes+int64(len(e.Key)+len(e.Row))
	}
	return true
}
