package heap

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/spill"
)

// A Batch collects its writes in a Pebble batch, and keeps the newest value of each key in a map, the overlay, so that it can read them
// back. A full key is a Pebble key: a keyspace byte, the id of a relation or index, and the caller's key. With the first change of a row in
// an append, the batch also writes an undo record, which has the previous row. Commit adds the Position and the statistics, and applies all
// of it at once. A batch that outgrows Options.Batch spills to disk (largebatch.go).

// Batch holds the writes of one or several appends, which are committed together. Its reads see its own writes. Only one goroutine may use
// it. It copies the keys, rows and index entries that it is given. The bytes that it returns must not be changed, and are valid until the
// batch ends.
type Batch struct {
	store *Store
	b     *pebble.Batch
	pos   delta.Position
	// owners has the relations that a batch from BeginFor advances. It is nil in a batch from Begin, which advances the whole store. complete
	// is the argument of SetComplete, or nil if that was not called.
	owners   []delta.RelationID
	complete *delta.Position
	buffers  *undoBuffers
	// overlay has the batch's newest value of each Pebble key, so that the batch can read its own writes. It is a hash map, because an
	// indexed Pebble batch would cost a skip list insertion per write and a merging iterator per read.
	overlay map[string]*overlayEntry
	runs    map[delta.RelationID][]rowRun // rows that the batch has written and that are not in overlay yet
	stats   map[delta.RelationID]*batchStats
	// undoRelations has an entry for each relation for which the batch has written undo records. The value is the highest key written so far
	// if only Rewrite has written the relation, and only in ascending order. Rewrite then knows that higher keys are unwritten, and can use
	// its fast path for them. Otherwise the value is nil.
	undoRelations map[delta.RelationID][]byte
	undoRecords   int
	scratch       []byte
	err           error // the first failure, after which the batch can only be discarded

	// pendingUndo and pendingQueued are the values that the commit will append to files outside Pebble (undofile.go). pendingBytes is their
	// size before compression.
	pendingUndo, pendingQueued pendingFrames
	pendingBytes               int

	// These fields hold the part of the batch that has outgrown memory: see largebatch.go.
	spilled       *spill.Map    // nil until the batch spills
	deletedRanges []span        // the range deletions
	loadedFiles   []string      // the files that Load wrote
	entries       *spill.Sorter // the index entries of Loader.SetIndex
	// scratchDir is the directory for the temporary sstables that the commit makes Pebble ingest.
	scratchDir string
}

// overlayEntry is the newest value that a batch has written for one key. The entries are discarded when the batch spills to disk.
type overlayEntry struct {
	value []byte // nil if the key is deleted
	// undoAt is the last append for which the batch has saved the key's previous row in an undo record. Each append needs only one such
	// record per key.
	undoAt delta.Position
}

// Begin starts the batch of the appends up to pos, which must be above Position. Commit or Discard ends it. Only one such batch may be
// open.
func (s *Store) Begin(pos delta.Position) (*Batch, error) {
	if !s.writing.CompareAndSwap(false, true) {
		return nil, errs.New(errs.Internal, "heap: a batch is open already")
	}
	s.mu.RLock()
	at, failed := s.mu.position, s.mu.failed
	s.mu.RUnlock()
	if failed != nil || !at.Less(pos) {
		s.writing.Store(false)
		if failed != nil {
			return nil, failed
		}
		return nil, errs.New(errs.Invalid, "heap: batch at %v, but the store is at %v", pos, at)
	}
	return s.newBatch(pos), nil
}

// undoBuffers has the buffers in which a batch builds blocks of undo records, and its frames. Batches reuse them through a pool.
type undoBuffers struct{ block, undoFrames, queuedFrames []byte }

func (s *Store) newBatch(pos delta.Position) *Batch {
	buffers := s.buffers.Get().(*undoBuffers)
	return &Batch{
		store:         s,
		b:             s.db.NewBatch(pebble.WithMaxRetainedSizeBytes(int(s.opts.Batch / 2))),
		pos:           pos,
		runs:          map[delta.RelationID][]rowRun{},
		overlay:       map[string]*overlayEntry{},
		stats:         map[delta.RelationID]*batchStats{},
		undoRelations: map[delta.RelationID][]byte{},
		buffers:       buffers,
		pendingUndo:   pendingFrames{tag: undoReferenceTag, frames: buffers.undoFrames},
		pendingQueued: pendingFrames{tag: queueReferenceTag, frames: buffers.queuedFrames},
	}
}

// end frees the batch.
func (b *Batch) end() {
	b.b.Close()
	b.store.buffers.Put(b.buffers)
	if b.owners == nil {
		b.store.writing.Store(false)
	}
}

// Position returns the Position of the append that is being applied.
func (b *Batch) Position() delta.Position { return b.pos }

// Advance moves the batch on to the append at pos. Later writes get undo records (previous values of rows) of their own, so that Changes and
// AsOf can tell the appends apart. Commit still makes all appends of the batch visible at once.
func (b *Batch) Advance(pos delta.Position) error {
	if !b.pos.Less(pos) {
		return errs.New(errs.Invalid, "heap: batch cannot go from %v to %v", b.pos, pos)
	}
	b.pos = pos
	return nil
}

// Get reads a row, and sees the batch's own writes.
func (b *Batch) Get(rel delta.RelationID, key []byte) (row []byte, found bool, err error) {
	row, _, err = b.read(b.fullKey(spaceRow, rel, key))
	return row, row != nil, err
}

// GetIndex returns the primary key to which an index entry points, and sees the batch's own writes.
func (b *Batch) GetIndex(index delta.RelationID, entry []byte) (key []byte, found bool, err error) {
	key, _, err = b.read(b.fullKey(spaceIndex, index, entry))
	return key, key != nil, err
}

// Set writes a row and returns the one it replaces.
func (b *Batch) Set(rel delta.RelationID, key, row []byte) (old []byte, existed bool, err error) {
	// A nil value means a deletion in this package, so an empty row must not be nil.
	if row == nil {
		row = []byte{}
	}
	old, err = b.change(rel, key, row)
	if err != nil {
		return nil, false, err
	}
	if old == nil {
		b.addStats(rel, 1, len(key)+len(row))
	} else {
		b.addStats(rel, 0, len(row)-len(old))
	}
	return old, old != nil, nil
}

// Delete removes a row and returns it; a missing one is no error.
func (b *Batch) Delete(rel delta.RelationID, key []byte) (old []byte, existed bool, err error) {
	old, err = b.change(rel, key, nil)
	if err != nil || old == nil {
		return nil, false, err
	}
	b.addStats(rel, -1, -len(key)-len(old))
	return old, true, nil
}

// AddWeight adds weight to the number of copies of a row in a relation without a key, and returns that number before and after the change.
// The row is deleted when the number reaches zero. key identifies the row, and is the whole encoded row. A negative number is stored like any
// other, and the caller decides what it means.
func (b *Batch) AddWeight(rel delta.RelationID, key, row []byte, weight int64) (before, now int64, err error) {
	old, w, err := b.read(b.fullKey(spaceRow, rel, key))
	if err != nil {
		return 0, 0, err
	}
	found := old != nil
	if found {
		if before, _, err = SplitWeight(old); err != nil {
			return 0, 0, err
		}
	}
	now = before + weight
	if weight == 0 {
		return before, now, nil
	}
	var value []byte
	// grown is the change in the relation's size: the new key and value, if any, minus the old key and value, if any.
	grown := -len(key) - len(old)
	if now != 0 {
		value = append(binary.AppendVarint(make([]byte, 0, len(row)+3), now), row...)
		grown += len(key) + len(value)
	}
	if !found {
		grown += len(key)
	}
	if err = b.replace(rel, key, old, w, value); err != nil {
		return 0, 0, err
	}
	b.addStats(rel, weight, grown)
	return before, now, nil
}

// SetIndex writes an index entry that points to the primary key in key. In an index that is not unique, entry must itself end with the
// primary key.
func (b *Batch) SetIndex(index delta.RelationID, entry, key []byte) error {
	if key == nil {
		key = []byte{}
	}
	pebbleKey := b.fullKey(spaceIndex, index, entry)
	b.ensureOverlayEntry(pebbleKey).value = bytes.Clone(key)
	return b.afterWrite(b.b.Set(pebbleKey, key, nil))
}

// DeleteIndex removes an index entry; a missing one is no error.
func (b *Batch) DeleteIndex(index delta.RelationID, entry []byte) error {
	pebbleKey := b.fullKey(spaceIndex, index, entry)
	b.ensureOverlayEntry(pebbleKey).value = nil
	return b.afterWrite(b.b.Delete(pebbleKey, nil))
}

// Drop removes a relation's rows, undo records and statistics, and so makes its past unreadable. The batch must not have written to rel.
// A relation that a replay may still read must be retired instead: see Retire.
func (b *Batch) Drop(rel delta.RelationID) error {
	for _, space := range []byte{spaceRow, spaceUndo} {
		lo, hi := bounds(space, rel, nil, nil)
		if err := b.fail(b.b.DeleteRange(lo, hi, nil)); err != nil {
			return err
		}
	}
	b.stats[rel] = &batchStats{before: b.store.Stats(rel)} // The commit deletes statistics that are zero.
	return nil
}

// DropIndex removes all entries of an index.
func (b *Batch) DropIndex(index delta.RelationID) error {
	lo, hi := bounds(spaceIndex, index, nil, nil)
	return b.fail(b.b.DeleteRange(lo, hi, nil))
}

// Commit makes the batch's writes and its Position visible atomically. If the commit itself fails, the store refuses further batches and must
// be reopened. If an earlier write of the batch has failed, Commit discards the batch and returns that error.
func (b *Batch) Commit() error {
	if b.err != nil {
		err := b.err
		b.Discard()
		return err
	}
	s := b.store
	defer b.end()
	var err error
	if b.owners == nil {
		s.committedPosition.Store(nil) // Until the commit has ended, a snapshot must read its Position from Pebble.
	}
	// A batch that has spilled to disk is ingested before the commit lock is taken, because sorting its files takes long, and must not hold
	// up other batches.
	if b.spilled != nil {
		err = b.writeMetadata()
		if err == nil {
			err = b.orderIngest()
		}
		if err == nil {
			err = b.ingest()
		}
		err = errors.Join(err, b.closeScratch())
	} else {
		// A large batch may sort its keys now, so that it holds the commit lock for less time.
		err = b.presort()
	}
	s.undoFiles.committing.Lock()
	defer s.undoFiles.committing.Unlock()
	// pruneUndo may add the deletion of obsolete undo records to the batch. floor is the Position up to which they are gone after the commit.
	floor, failure := b.pruneUndo()
	if err = cmp.Or(err, failure); err == nil && b.spilled == nil {
		err = b.applyInMemory(floor.all)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.mu.failed = wrap("commit", err)
		return s.mu.failed
	}
	// Pebble now has the batch. The rest updates the state in memory: the Positions, the statistics and the relations with undo records.
	b.notePosition()
	s.raiseFloor(floor)
	for rel, st := range b.stats {
		if st.Stats == (Stats{}) {
			delete(s.mu.stats, rel)
			delete(s.mu.written, rel)
		} else {
			s.mu.stats[rel] = st.Stats
			s.mu.written[rel] += st.written
		}
	}
	for rel := range b.undoRelations {
		s.undoRelations[rel] = struct{}{}
		s.mu.lastChange[rel] = maxPosition(s.mu.lastChange[rel], b.pos)
	}
	s.undoWritten += b.undoRecords
	return nil
}

// applyInMemory commits a batch that has not spilled to disk. floor is the Position up to which undo records are removed.
func (b *Batch) applyInMemory(floor delta.Position) error {
	if err := b.writeMetadata(); err != nil {
		return err
	}
	if err := b.writeBlocksToUndoFile(floor); err != nil {
		return err
	}
	if err := b.writeFrames(&b.pendingQueued, &b.buffers.queuedFrames); err != nil {
		return err
	}
	return b.store.apply(b.b)
}

// Discard ends the batch without a trace.
func (b *Batch) Discard() {
	if b.spilled != nil {
		_ = b.closeScratch() // Any files that remain are removed at the next start.
	}
	b.end()
}

// writeMetadata adds the keys that record the batch's Position, and the new row counts and sizes of the changed relations.
func (b *Batch) writeMetadata() error {
	if err := b.writePosition(); err != nil {
		return wrap("commit", err)
	}
	for rel, st := range b.stats {
		// A concurrent batch may have changed other rows of the relation, so this batch's difference is added to the current statistics.
		now := b.store.Stats(rel)
		st.Stats = Stats{st.Rows + now.Rows - st.before.Rows, st.Bytes + now.Bytes - st.before.Bytes}
		key := binary.BigEndian.AppendUint32(slices.Clone(metaStats), uint32(rel))
		var err error
		if st.Stats == (Stats{}) {
			err = b.b.Delete(key, nil)
		} else {
			err = b.b.Set(key, st.append(nil), nil)
		}
		if err != nil {
			return wrap("commit", err)
		}
	}
	return nil
}

// change writes value at key, or deletes the key if value is nil. It returns the previous value.
func (b *Batch) change(rel delta.RelationID, key, value []byte) (old []byte, err error) {
	old, w, err := b.read(b.fullKey(spaceRow, rel, key))
	if err != nil {
		return nil, err
	}
	return old, b.replace(rel, key, old, w, value)
}

// replace writes value at a key, or deletes the key if value is nil. old and w must be what Batch.read has returned for the key. The first
// change of the key in each append also saves old in an undo record.
func (b *Batch) replace(rel delta.RelationID, key, old []byte, w *overlayEntry, value []byte) (err error) {
	if old == nil && value == nil {
		return nil
	}
	pebbleKey := b.fullKey(spaceRow, rel, key)
	hasUndoRecord := w != nil && w.undoAt == b.pos
	// A spill empties the overlay, so the key's undo record for this append may be on disk.
	if w == nil && b.spilled != nil {
		_, hasUndoRecord, err = b.spilled.Get(appendUndoKey(nil, rel, b.pos, key))
		if err != nil {
			return err
		}
	}
	if !hasUndoRecord {
		undo := b.b.SetDeferred(undoSize+len(key), 1+len(old))
		appendUndoKey(undo.Key[:0], rel, b.pos, key)
		undo.Value[0] = undoAbsentTag
		if old != nil {
			undo.Value[0] = undoRowTag
			copy(undo.Value[1:], old)
		}
		if err := b.fail(undo.Finish()); err != nil {
			return err
		}
		b.undoRecords++
		b.undoRelations[rel] = nil
	}
	if w == nil {
		w = b.ensureOverlayEntry(pebbleKey)
	}
	w.undoAt = b.pos
	if value == nil {
		w.value = nil
		return b.afterWrite(b.b.Delete(pebbleKey, nil))
	}
	w.value = append(make([]byte, 0, len(value)), value...)
	return b.afterWrite(b.b.Set(pebbleKey, value, nil))
}

// afterWrite is called with the result of each write. It records a failure, and spills the batch to disk if it has outgrown Options.Batch.
func (b *Batch) afterWrite(err error) error {
	if err == nil && b.b.Len()+b.pendingBytes >= int(b.store.opts.Batch) {
		return b.spill()
	}
	return b.fail(err)
}

// read returns the value of a Pebble key as the batch sees it, or nil if the key is absent. It also returns the key's entry in b.overlay,
// if the batch has written the key.
func (b *Batch) read(pebbleKey []byte) ([]byte, *overlayEntry, error) {
	// The key's row may be in b.runs, which has the rows that Write and Rewrite have not added to the overlay.
	if len(b.runs) > 0 && pebbleKey[0] == spaceRow {
		b.addRunsToOverlay(delta.RelationID(binary.BigEndian.Uint32(pebbleKey[1:])))
	}
	if w, ok := b.overlay[string(pebbleKey)]; ok {
		return w.value, w, nil
	}
	if b.spilled != nil {
		if v, known, err := getSpilled(b.spilled, pebbleKey); known || err != nil {
			return v, nil, err
		}
	}
	// The row cache's newestEpoch asks for the newest committed value, as opposed to the value in a snapshot.
	if v, known := b.store.rowCache.get(nil, pebbleKey, newestEpoch); known {
		return v, nil, nil
	}
	v, _, err := b.store.get(nil, pebbleKey)
	return v, nil, err
}

// ensureOverlayEntry returns the entry of a Pebble key in b.overlay, the map of the batch's writes, and creates it if necessary.
func (b *Batch) ensureOverlayEntry(pebbleKey []byte) *overlayEntry {
	w, ok := b.overlay[string(pebbleKey)]
	if !ok {
		w = &overlayEntry{}
		b.overlay[string(pebbleKey)] = w
	}
	return w
}

// fullKey returns the Pebble key of a row or an index entry. The result is valid until the next call.
func (b *Batch) fullKey(space byte, id delta.RelationID, key []byte) []byte {
	b.scratch = appendKey(b.scratch[:0], space, id, key)
	return b.scratch
}

// batchStats has the row count and size that a relation will have after a batch. written counts the batch's changes to the relation's rows.
type batchStats struct {
	Stats
	written int64
	// before are the Stats that the relation had when the batch first changed it.
	before Stats
}

func (b *Batch) countsOf(rel delta.RelationID) *batchStats {
	st := b.stats[rel]
	if st == nil {
		before := b.store.Stats(rel)
		st = &batchStats{Stats: before, before: before}
		b.stats[rel] = st
	}
	return st
}

func (b *Batch) addStats(rel delta.RelationID, rows int64, bytes int) {
	st := b.countsOf(rel)
	st.Rows += rows
	st.Bytes += int64(bytes)
	st.written += max(1, rows, -rows)
}

func (b *Batch) fail(err error) error {
	if err != nil && b.err == nil {
		b.err = wrap("write", err)
	}
	return b.err
}
