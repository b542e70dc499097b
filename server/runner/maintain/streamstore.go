package maintain

import (
	"context"
	"encoding/binary"
	"errors"
	"strconv"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// streamStore stores the rows of a task's append-only view. A step writes them to a journal in the heap of views, in the batch that also has
// the view's faults and Position. After the commit they are copied to the column store, where all statements read
// them, and the next checkpoint removes them from the journal. The column store flushes the heap first, so the Position of the heap
// alone decides which rows survive a crash, as it does for all other views.
type streamStore struct {
	o    *options
	byID map[delta.RelationID]*storedStream
	// behind are the views whose rows in the column store lack a change. A view that is not in byID has been dropped.
	behind map[delta.RelationID]bool
	// freshBytes is the size of all storedStream.fresh.
	freshBytes int
	chunk      []byte
}

// storedStream is the state of one append-only view, including the changes of the running tick.
type storedStream struct {
	head
	// copied is the ordinal up to which the column store has the rows.
	copied int64
	// fresh are the rows after copied, unless inJournal is set: they must be read from the journal then.
	fresh     []columnar.Extension
	inJournal bool
	// schema is that of the rows in the column store; nil until it is needed.
	schema *arrow.Schema
	// incomplete is set when the column store has lost rows that the journal no longer has.
	incomplete bool
	// recalled is the ordinal up to which recall has read.
	recalled int64
}

func newStreamStore(o *options) streamStore {
	return streamStore{o: o, byID: map[delta.RelationID]*storedStream{}, behind: map[delta.RelationID]bool{}}
}

// storedStreams has the append-only views that the heap had at the start, until their tasks take them.
type storedStreams struct{ byID sync.Map }

// take moves a view from the storedStreams to s, if they have it.
func (s *streamStore) take(id delta.RelationID) {
	if st, ok := s.o.stored.byID.LoadAndDelete(id); ok {
		s.byID[id], s.behind[id] = st.(*storedStream), true
	}
}

// open reads the heads, and removes the rows of backfills that never became a view.
func (s *storedStreams) open(o *options) error {
	o.Columnar.DeriveFrom(o.Views.Flush)
	heads, err := readHeads(o.Views)
	if err != nil {
		return err
	}
	columns, err := o.Columnar.DerivedSnapshot()
	if err != nil {
		return err
	}
	defer func() { _ = columns.Close() }()
	copied := map[delta.RelationID]int64{}
	for _, id := range columns.Relations() {
		of, _ := columns.Relation(id)
		if h, known := heads[id]; of.Derived != nil && known && of.Derived.Birth == h.Birth {
			copied[id] = of.Derived.Next
		} else {
			o.Columnar.Discard(id)
		}
	}
	for id, h := range heads {
		st, oldest := &storedStream{head: h, copied: copied[id], inJournal: true}, h.Next
		if err := scanJournal(o.Views, id, st.copied, func(e entryHeader, _ []byte) error { oldest = e.First; return errEnough }); err != nil {
			return err
		}
		st.incomplete = oldest > max(st.copied, h.First)
		s.byID.Store(id, st)
	}
	return nil
}

// headOf returns the head of a view; it is zero if the view has none yet.
func (s *streamStore) headOf(id delta.RelationID) head {
	if st := s.byID[id]; st != nil {
		return st.head
	}
	return head{}
}

// isIncomplete reports whether a view has lost stored rows, because its column store was removed or replaced by an older copy.
func (s *streamStore) isIncomplete(id delta.RelationID) bool {
	return s.byID[id] != nil && s.byID[id].incomplete
}

// change returns the state of a view for a change in b. The caller writes its head.
func (s *streamStore) change(b *heap.Batch, id delta.RelationID) *storedStream {
	if s.byID[id] == nil {
		s.o.Columnar.Discard(id)
		s.byID[id] = &storedStream{head: head{Birth: b.Position()}}
	}
	s.behind[id] = true
	return s.byID[id]
}

// columnSchema returns the schema of a view's rows in the column store. The columns are numbered, because their names may change.
func columnSchema(rel *catalog.Relation) *arrow.Schema {
	schema := &row.Schema{}
	for i, c := range rel.Columns {
		schema.Columns = append(schema.Columns, row.Column{Name: "c" + strconv.Itoa(i), Type: c.Type})
	}
	return row.ArrowSchema(schema)
}

// withSchema returns the rows of rec, which belong to rel, under the schema of the column store.
func withSchema(rec arrow.Record, rel *catalog.Relation, schema *arrow.Schema) arrow.Record {
	for i, f := range schema.Fields() {
		if !arrow.TypeEqual(f.Type, rec.Column(i).DataType()) { // the fields inside a list differ
			b := row.NewBuilder(nil, rel.RowSchema())
			defer b.Release()
			for k := range int(rec.NumRows()) {
				b.AppendFrom(rec, k)
			}
			rec = b.NewRecord()
			break
		}
	}
	return array.NewRecord(schema, rec.Columns(), rec.NumRows())
}

func (st *storedStream) schemaOf(rel *catalog.Relation) *arrow.Schema {
	if st.schema == nil {
		st.schema = columnSchema(rel)
	}
	return st.schema
}

// redefine notes that a view has a new definition, which may have more columns.
func (s *streamStore) redefine(b *heap.Batch, id delta.RelationID) error {
	st := s.change(b, id)
	st.schema, st.fresh, st.inJournal = nil, nil, true
	return st.write(b, id)
}

// append adds rows to a view. They came with the append at, at a time in Unix microseconds.
func (s *streamStore) append(b *heap.Batch, v *view, rec arrow.Record, at log.Position, time int64) (err error) {
	st := s.change(b, v.rel.ID)
	if s.freshBytes += (processors.Batch{Rows: rec}).Bytes(); s.freshBytes > 4*s.o.pieceBytes() {
		st.fresh, st.inJournal = nil, true
	} else if !st.inJournal {
		st.fresh = append(st.fresh, columnar.Extension{Rows: withSchema(rec, v.rel, st.schemaOf(v.rel)), First: st.Next, At: at, Time: time})
	}
	reader := newRowReader(rec, v.schema)
	for i, n := 0, int(rec.NumRows()); i < n && err == nil; {
		if s.chunk, err = binary.Append(s.chunk[:0], binary.BigEndian, entryHeader{First: st.Next, At: at, Time: time}); err != nil {
			return err
		}
		for ; i < n && len(s.chunk) < chunkBytes; i++ {
			s.chunk = appendRow(s.chunk, reader.peek(i))
			st.Next++
		}
		err = b.SetIndex(v.rel.ID, entryKey(st.Next), s.chunk)
	}
	if cap(s.chunk) > 4*chunkBytes {
		s.chunk = nil
	}
	return errors.Join(err, st.write(b, v.rel.ID))
}

// adopt makes the rows that a backfill has written to the column store those of its view. They are in no journal, so they must be durable
// before the head is.
func (s *streamStore) adopt(ctx context.Context, b *heap.Batch, fill *backfill, time int64) error {
	id := fill.rel.ID
	s.o.Columnar.Redate(id, time)
	if fill.staged > 0 {
		if err := s.o.retryColumnWrite(ctx, s.o.Columnar.Flush); err != nil {
			return err
		}
	}
	s.byID[id] = &storedStream{head: head{Birth: fill.since, Next: fill.staged}, copied: fill.staged}
	return s.byID[id].write(b, id)
}

func (s *streamStore) drop(b *heap.Batch, id delta.RelationID) error {
	delete(s.byID, id)
	s.behind[id] = true
	return errors.Join(b.DeleteIndex(headsIndex, headKey(id)), b.DropIndex(id))
}

// copyToColumns brings the column store up to the heap. snap must be the catalog at the Position of the heap.
func (s *streamStore) copyToColumns(ctx context.Context, snap *catalog.Snapshot) error {
	for id := range s.behind {
		if rel, ok := snap.ByID(id); !ok || s.byID[id] == nil {
			s.o.Columnar.Discard(id)
		} else if err := s.copyView(ctx, rel, s.byID[id]); err != nil {
			return err
		}
	}
	clear(s.behind)
	s.freshBytes = 0
	return nil
}

func (s *streamStore) copyView(ctx context.Context, rel *catalog.Relation, st *storedStream) (err error) {
	extend := func(e columnar.Extension) error {
		e.Relation, e.Birth = rel.ID, st.Birth
		return s.o.retryColumnWrite(ctx, func() error { return s.o.Columnar.Extend(e) })
	}
	trim := func() { s.o.Columnar.Trim(rel.ID, st.First, st.Restarted, st.Lost) }
	trim() // before the new rows, which could otherwise share an arrival with removed rows
	for i := 0; i < len(st.fresh) && err == nil; i++ {
		err = extend(st.fresh[i])
	}
	if st.inJournal {
		b := row.NewBuilder(nil, rel.RowSchema())
		defer b.Release()
		take := func() arrow.Record { return withSchema(b.NewRecord(), rel, st.schemaOf(rel)) }
		if err = extend(columnar.Extension{Rows: take()}); err != nil { // statements may read new columns before any row has them
			return err
		}
		err = scanJournal(s.o.Views, rel.ID, st.copied, func(h entryHeader, chunk []byte) error {
			if err := eachInChunk(rel, chunk, func(r row.Row) error { b.AppendRow(r); return nil }); err != nil {
				return err
			}
			return extend(columnar.Extension{Rows: take(), First: h.First, At: h.At, Time: h.Time})
		})
	}
	if err == nil {
		trim()
		st.copied, st.fresh, st.inJournal = st.Next, nil, false
	}
	return err
}

// noteCopied adds to copied the ordinal up to which the column store has the rows.
func (s *streamStore) noteCopied(copied map[delta.RelationID]int64) {
	for id, st := range s.byID {
		copied[id] = st.copied
	}
}

// recall adds to c the rows that a view got in a replayed step after the newest checkpoint. It calls added after each entry.
func (s *streamStore) recall(c *tick.Changes, t *step, added func() error) error {
	st := s.byID[c.Rel.ID]
	if st == nil {
		return nil
	}
	return scanJournal(s.o.Views, c.Rel.ID, st.recalled, func(h entryHeader, chunk []byte) error {
		if t.To.Less(h.At) {
			return errEnough
		}
		st.recalled = h.First
		err := eachInChunk(c.Rel, chunk, func(r row.Row) error {
			if st.recalled++; t.From.Less(h.At) {
				c.Add(r, 1)
			}
			return nil
		})
		if err != nil {
			return err
		}
		return added()
	})
}
