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

// origin says which append made an edit of a Run, and whether the caller has supplied the edit's Old row.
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

// maxRunBatches limits the size of a list of changes (a Run) that Write handles in memory, as a multiple of Options.Batch. A larger Run is
// written key by key, because the faster method cannot spill the batch to disk in the middle.
const maxRunBatches = 2

// errOldRowsTooLarge tells Batch.Write that the rows which its edits replace exceed the memory limit, so the edits must be split.
var errOldRowsTooLarge = errors.New("the old rows do not fit in memory")

// Write has the effect of a Set or Delete for each edit of r, at the Position of the edit's append. It reads the old rows in key order, and
// writes each key once. The batch must have advanced to the last append of r, and must not have written to rel since the first edit was added
// to r.
//
// The function done receives the edits in their original order, each with its Old row, and may keep them. If the old rows take more than
// maxOld bytes, the edits are written in parts, and done is called after each part.
func (b *Batch) Write(rel delta.RelationID, r *Run, maxOld int, done func([]Edit) error) error {
	// Earlier calls may have filled the batch, because writeInMemory never spills it to disk. afterWrite spills it now if necessary.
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
			// The rows of the finished half can be freed before the next half reads its own.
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

// halve moves the first and the second half of the edits into two new Runs, and empties r. It drops the old rows that were read from the
// store, to free their memory.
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

// writeInMemory writes the edits of r, which must be sorted (r.order) and have their Old rows set. It groups the undo records into blocks,
// and never spills the batch to disk.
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

// writeKeyByKey has the same effect as writeInMemory, but writes one edit at a time, so that the batch can spill to disk after any of them.
func (b *Batch) writeKeyByKey(rel delta.RelationID, r *Run) error {
	// The loop sets b.pos to each edit's append, because replace files the undo record under b.pos. The deferred call restores it.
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

// readOld sets the Old row of each edit of r, which must be sorted (r.order). It returns the approximate number of bytes that writing the
// edits adds to the batch. It fails with errOldRowsTooLarge if it has read more than maxOld bytes of rows and needs another row.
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
			// Each edit's new row is the old row of the key's next edit.
			e.Old, row = row, e.Row
			size += 2*len(e.Key) + len(e.Old) + len(e.Row)
		}
	}
	closeErr := stored.close()
	return size, cmp.Or(err, closeErr)
}

// writeRows writes the last row of each key of r, which must be sorted (r.order). For each append of r, it returns the indexes of the edits
// that need an undo record, in key order.
func (b *Batch) writeRows(rel delta.RelationID, r *Run) (undo [][]int32, err error) {
	undo = make([][]int32, len(r.appends))
	_, again := b.undoRelations[rel] // If the batch has written to rel before, a key may already have an undo record.
	// written records where these rows are in the Pebble batch. They enter b.overlay, through which the batch reads its own writes, only when
	// they are read.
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
		// The count is unchanged if every edit of the key has deleted a row that did not exist.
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
		// The entry records that rel has undo records. Its nil value tells Rewrite that any key of rel may already be written.
		b.undoRelations[rel] = nil
		st := b.countsOf(rel)
		st.Rows += sum.Rows
		st.Bytes += sum.Bytes
		st.written += sum.written
	}
	return undo, err
}

// add updates the statistics for an edit. It returns false if the edit has no effect, because it deletes a key that has no row.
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
