package viewstore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// mirrorRows is the largest number of rows that are written at once to a mirror, the columnar copy of a view.
	mirrorRows = 4096
	// A view's columnar copy (its mirror) is dropped if no query reads it during a certain number of row changes. That number is unreadFactor
	// times the view's rows, plus unreadPieces times Options.PieceRows. Beyond it, building the copy again is cheaper than maintaining it.
	unreadFactor = 4
	unreadPieces = 8
	// A newly built mirror is flushed to disk if the view is larger than 1/unflushedShare of Options.PieceBytes.
	unflushedShare = 4
)

var errUnread = errors.New("the view changes much and no query reads its mirror")

// mirror keeps a copy of a view's rows in a column store, for DuckDB, the analytical engine. The view itself is in the heap, a key-value
// store, and keeps changing while the copy is built. Three methods change the mirror:
//
//   - fill makes the initial copy. It reads the heap in key order, one batch at a time, between the view's steps.
//   - apply copies the view's change during a step, but only for the keys that fill has already passed.
//   - catchUp brings a mirror that a checkpoint has saved up to date after a restart.
//
// Each of them collects its changes with setRowCount, and passes them to the column store with write.
//
// If a view has no key, the heap stores each distinct row once, with the number of its copies, whereas the mirror stores every copy. A row's
// key in the mirror is therefore its key in the heap followed by an ordinal, which numbers the copies from 0.
type mirror struct {
	o   *tick.Options
	all *mirrors
	rel *catalog.Relation
	// nextKey and nextOrdinal identify the next row that the method fill copies. complete is set once it has copied all rows.
	nextKey     []byte
	nextOrdinal int64
	complete    atomic.Bool
	// savedAt is the Position with which a checkpoint last marked the mirror as valid.
	savedAt log.Position
	// wasRead is set by each query that reads the mirror. That renews changeBudget, the number of changes that may still be
	// applied before the mirror is dropped as unread.
	wasRead      atomic.Bool
	changeBudget int64

	// The remaining fields collect the next write to the store.
	rows          *row.Builder
	keys, deletes [][]byte
	keyBytes      []byte
	rowBytes      int
	filling       bool // filling is set while the rows come from the method fill, so their keys are new to the store.
	decoded       row.Row
}

func newMirror(all *mirrors, rel *catalog.Relation) *mirror {
	m := &mirror{o: all.o, all: all, rel: rel, rows: row.NewBuilder(nil, columnSchema(rel)), keys: [][]byte{}}
	m.wasRead.Store(true)
	return m
}

// publish makes the mirror available to the queries that read the snapshot v, if the mirror is complete. It fails if one of the mirror's
// files is damaged.
func (m *mirror) publish(v *version.Version) error {
	if !m.complete.Load() {
		return nil
	}
	snapshot, err := m.o.Mirrors.Snapshot()
	if err != nil {
		return err
	}
	if m.o.Mirrors.Damage() != nil {
		if columns, ok := snapshot.Relation(m.rel.ID); ok && columns.Damage() != nil {
			return errors.Join(columns.Damage(), snapshot.Close())
		}
	}
	v.AddMirror(m.rel.ID, snapshot, &m.wasRead)
	return nil
}

// apply applies d, the change of the view in one step, to the mirror. enc.edits must hold the encoding of d, with one edit for each key, and
// must already be written to b. enc.origins has the index in d of each edit's row.
func (m *mirror) apply(enc *encoder, d delta.Delta, b *Batch) error {
	if m.wasRead.Swap(false) {
		m.changeBudget = unreadFactor*m.o.Views.Stats(m.rel.ID).Rows + unreadPieces*int64(m.o.PieceRows())
	}
	for i := range d.Len() {
		if m.changeBudget -= max(d.Weight(i), -d.Weight(i)); m.changeBudget < 0 {
			return errUnread
		}
	}
	values := make(row.Row, len(m.rel.Columns))
	for i, e := range enc.edits {
		filled := m.countFilled(e.Key)
		if filled == 0 {
			continue
		}
		// With a key, the edit has the new row. Without one, it has only the change of the count (e.Weight), so the new count is read from b.
		value, err := e.Row, error(nil)
		if !m.rel.Keyed() {
			if value, _, err = b.Get(m.rel.ID, e.Key); err != nil {
				return err
			}
		}
		now, encoded, err := m.split(value)
		if err == nil {
			appendRow := func() { m.rows.AppendRow(Peek(d.Rows, enc.origins[i], enc.schema, values)) }
			// now-e.Weight is the count before the change. Both counts are capped at filled, because the method fill copies the further duplicates.
			err = m.setRowCount(e.Key, min(now-e.Weight, filled), min(now, filled), len(encoded), appendRow)
		}
		if err != nil {
			return err
		}
	}
	return m.write()
}

// countFilled returns how many duplicates of the row with the given key the initial copy (the method fill) has put into the mirror so
// far. The result is math.MaxInt64 if the copy is past that key, and 0 if it has not reached the key.
func (m *mirror) countFilled(key []byte) int64 {
	switch order := bytes.Compare(key, m.nextKey); {
	case m.complete.Load() || order < 0:
		return math.MaxInt64
	case order == 0:
		return m.nextOrdinal
	}
	return 0
}

// fill copies the next batch of the view's stored rows to the mirror, and marks the mirror as complete after the last row.
func (m *mirror) fill(from heap.Reader) error {
	it := from.Scan(m.rel.ID, m.nextKey, nil, false)
	m.filling = true
	defer func() {
		m.filling = false
		_ = it.Close()
	}()
	room := int64(min(mirrorRows, m.o.PieceRows())) // room is how many rows this call may still copy.
	for it.Next() {
		count, err := m.decode(it.Value())
		if err != nil {
			return err
		}
		// This call copies the row's duplicates with the ordinals in [first, end). The previous call may have copied the earlier ones.
		first := m.countFilled(it.Key())
		if first >= count {
			continue
		}
		end := min(count, first+room)
		if err := m.setRowCount(it.Key(), first, end, len(it.Value()), m.appendDecoded); err != nil {
			return err
		}
		if room -= end - first; room == 0 {
			m.nextKey, m.nextOrdinal = bytes.Clone(it.Key()), end
			return m.write()
		}
	}
	if err := errors.Join(it.Err(), m.write()); err != nil {
		return err
	}
	m.keys, m.keyBytes = [][]byte{}, nil
	// A large mirror is flushed before it is marked as complete. Otherwise the snapshot from which queries read it would keep its unflushed
	// rows in memory until the next commit, outside the store's memory budget.
	if m.o.Views.Stats(m.rel.ID).Bytes > int64(m.o.PieceBytes()/unflushedShare) {
		m.all.flush()
	}
	m.complete.Store(true)
	return nil
}

// catchUp updates a mirror that was saved at the given Position. It applies the view's later changes, which it derives from the undo records
// of the stored rows.
func (m *mirror) catchUp(at log.Position) error {
	snap, err := m.o.Views.Snapshot()
	if err != nil {
		return err
	}
	m.savedAt = at
	err = m.o.Views.History(snap, m.rel.ID, at, func(p log.Position, d heap.Difference) error {
		// The changes of each Position are written separately, because one write to the column store may change a key only once.
		if p != at {
			if err := m.write(); err != nil {
				return err
			}
			at = p
		}
		before, _, err1 := m.split(d.Old)
		now, err2 := m.decode(d.New)
		if err := errors.Join(err1, err2); err != nil {
			return err
		}
		return m.setRowCount(d.Key, before, now, len(d.New), m.appendDecoded)
	})
	err = errors.Join(err, m.write(), snap.Close())
	m.complete.Store(err == nil)
	return err
}

// split divides a stored value of the view into the number of copies of the row and the row's encoding. A nil value has no copies.
func (m *mirror) split(value []byte) (count int64, encoded []byte, err error) {
	switch {
	case value == nil:
		return 0, nil, nil
	case m.rel.Keyed():
		return 1, value, nil
	}
	return heap.SplitWeight(value)
}

// decode decodes a stored value of the view into m.decoded, for appendDecoded, and returns how many copies of the row the view has.
func (m *mirror) decode(value []byte) (count int64, err error) {
	count, encoded, err := m.split(value)
	if err == nil && count > 0 {
		m.decoded, err = rows.DecodeBorrowed(m.rel, encoded, m.decoded)
	}
	return count, err
}

func (m *mirror) appendDecoded() { m.rows.AppendRow(m.decoded) }

// setRowCount changes how many copies of the row with the given key the mirror has. The parameter before is the old count, and now is the
// new count. appendRow must add one copy of the row, which has about size bytes. If the view has a key, before is ignored: the row is
// replaced when now is 1, and deleted when now is 0.
func (m *mirror) setRowCount(key []byte, before, now int64, size int, appendRow func()) error {
	if m.rel.Keyed() {
		// The loop below then runs once, for the ordinal 0. Writing a key that the mirror already has replaces its row.
		before = 1 - now
	}
	for ordinal := max(min(before, now), 0); ordinal < max(before, now); ordinal++ {
		start := len(m.keyBytes)
		m.keyBytes = binary.BigEndian.AppendUint64(append(m.keyBytes, key...), uint64(ordinal))
		if now < before {
			m.deletes = append(m.deletes, m.keyBytes[start:])
		} else {
			m.keys = append(m.keys, m.keyBytes[start:])
			m.rowBytes += size
			appendRow()
		}
		if len(m.keys)+len(m.deletes) >= mirrorRows || len(m.keyBytes)+m.rowBytes >= m.o.PieceBytes() {
			if err := m.write(); err != nil {
				return err
			}
		}
	}
	return nil
}

// write writes the collected rows and deletes to the store.
func (m *mirror) write() error {
	if len(m.keyBytes) == 0 {
		return nil
	}
	err := m.all.write(columnar.RelationChange{Relation: m.rel.ID, Rows: m.rows.NewRecord(), Keys: m.keys, New: m.filling, Deletes: m.deletes})
	m.keys, m.deletes, m.keyBytes, m.rowBytes = m.keys[:0], m.deletes[:0], m.keyBytes[:0], 0
	return err
}
