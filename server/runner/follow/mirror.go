package follow

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"strconv"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// mirrorRows is how many rows a mirror hands to its store at once.
	mirrorRows = 4096
	// A mirror follows unreadFactor times its rows in changes, and unreadPieces pieces more, without a reader. Filling it again is cheaper
	// than following further.
	unreadFactor = 4
	unreadPieces = 8
)

var errUnread = errors.New("the view changes much and no query reads its mirror")

// mirror keeps a view's rows in a column store, for the analytical engine. fill copies them from the heap in the order of keys, between
// ticks. follow takes the circuit's output for the keys that fill has passed.
//
// A row's key is its key in the heap and an ordinal, which tells apart the equal rows of a view without a key.
type mirror struct {
	o   *options
	rel *catalog.Relation
	// nextKey and nextOrdinal are where fill goes on, until the mirror is complete.
	nextKey     []byte
	nextOrdinal int64
	complete    bool
	saved       log.Position
	// read is set by queries. It renews allowance, the number of changes that the mirror still follows.
	read      atomic.Bool
	allowance int64

	// The rest gathers the next write.
	rows          *row.Builder
	keys, deletes [][]byte
	keyBytes      []byte
	rowBytes      int
	filling       bool // the rows are fill's, so the store has none of their keys
	decoded       row.Row
}

func newMirror(o *options, rel *catalog.Relation) *mirror {
	schema := &row.Schema{} // without the view's names, which may change
	for i, c := range rel.Columns {
		schema.Columns = append(schema.Columns, row.Column{Name: "c" + strconv.Itoa(i), Type: c.Type})
	}
	m := &mirror{o: o, rel: rel, rows: row.NewBuilder(nil, schema), keys: [][]byte{}}
	m.read.Store(true)
	return m
}

// publish adds the mirror to a version, if it is complete. It fails for one with a damaged file.
func (m *mirror) publish(v *version.Version) error {
	if !m.complete {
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
	v.Mirrors.Add(m.rel.ID, snapshot, &m.read)
	return nil
}

// follow takes the circuit's output d, which v has encoded and b has been given.
func (m *mirror) follow(v *view, d delta.Delta, b *heap.Batch) error {
	if m.read.Swap(false) {
		m.allowance = unreadFactor*m.o.Views.Stats(m.rel.ID).Rows + unreadPieces*int64(m.o.pieceRows())
	}
	for i := range d.Len() {
		if m.allowance -= max(d.Weight(i), -d.Weight(i)); m.allowance < 0 {
			return errUnread
		}
	}
	values := make(row.Row, len(m.rel.Columns))
	for i, e := range v.edits {
		filled := m.filled(e.Key)
		if filled == 0 {
			continue
		}
		value, err := e.Row, error(nil)
		if !m.rel.Keyed() {
			if value, _, err = b.Get(m.rel.ID, e.Key); err != nil {
				return err
			}
		}
		now, encoded, err := m.split(value)
		if err == nil {
			err = m.change(e.Key, min(now-e.Weight, filled), min(now, filled), len(encoded), func() { m.rows.AppendRow(peek(d.Rows, v.origins[i], v.schema, values)) })
		}
		if err != nil {
			return err
		}
	}
	return m.write()
}

// filled is the number of a key's ordinals that fill has passed.
func (m *mirror) filled(key []byte) int64 {
	switch order := bytes.Compare(key, m.nextKey); {
	case m.complete || order < 0:
		return math.MaxInt64
	case order == 0:
		return m.nextOrdinal
	}
	return 0
}

// fill copies the next rows from the heap.
func (m *mirror) fill(from heap.Reader) error {
	it := from.Scan(m.rel.ID, m.nextKey, nil, false)
	m.filling = true
	defer func() { m.filling, _ = false, it.Close() }()
	for room := int64(min(mirrorRows, m.o.pieceRows())); it.Next(); {
		count, err := m.decode(it.Value())
		if err != nil {
			return err
		}
		first := m.filled(it.Key())
		if first >= count {
			continue
		}
		end := min(count, first+room)
		if err := m.change(it.Key(), first, end, len(it.Value()), m.appendDecoded); err != nil {
			return err
		}
		if room -= end - first; room == 0 {
			m.nextKey, m.nextOrdinal = bytes.Clone(it.Key()), end
			return m.write()
		}
	}
	m.complete = true
	return errors.Join(it.Err(), m.write())
}

// catchUp completes a mirror that was saved at a Position, from the heap's undo records.
func (m *mirror) catchUp(at log.Position) error {
	snap, err := m.o.Views.Snapshot()
	if err != nil {
		return err
	}
	m.saved, m.complete = at, true
	err = m.o.Views.History(snap, m.rel.ID, at, func(p log.Position, d heap.Difference) error {
		if p != at { // one write changes a key only once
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
		return m.change(d.Key, before, now, len(d.New), m.appendDecoded)
	})
	return errors.Join(err, m.write(), snap.Close())
}

// split gives the row in a value of the heap, and how often the view has it. nil is no row.
func (m *mirror) split(value []byte) (count int64, encoded []byte, err error) {
	switch {
	case value == nil:
		return 0, nil, nil
	case m.rel.Keyed():
		return 1, value, nil
	}
	return heap.SplitWeight(value)
}

// decode is split that leaves the row for appendDecoded.
func (m *mirror) decode(value []byte) (count int64, err error) {
	count, encoded, err := m.split(value)
	if err == nil && count > 0 {
		m.decoded, err = rows.DecodeBorrowed(m.rel, encoded, m.decoded)
	}
	return count, err
}

func (m *mirror) appendDecoded() { m.rows.AppendRow(m.decoded) }

// change takes a key from before rows to now rows, each of which appendRow adds and has about size bytes. In a view with a key it
// replaces or deletes the row, whatever was there before.
func (m *mirror) change(key []byte, before, now int64, size int, appendRow func()) error {
	if m.rel.Keyed() {
		before = 1 - now
	}
	for ordinal := max(min(before, now), 0); ordinal < max(before, now); ordinal++ {
		start := len(m.keyBytes)
		m.keyBytes = binary.BigEndian.AppendUint64(append(m.keyBytes, key...), uint64(ordinal))
		if now < before {
			m.deletes = append(m.deletes, m.keyBytes[start:])
		} else {
			m.keys, m.rowBytes = append(m.keys, m.keyBytes[start:]), m.rowBytes+size
			appendRow()
		}
		if len(m.keys)+len(m.deletes) >= mirrorRows || len(m.keyBytes)+m.rowBytes >= maxPieceBytes {
			if err := m.write(); err != nil {
				return err
			}
		}
	}
	return nil
}

// write hands what was gathered to the store.
func (m *mirror) write() error {
	if len(m.keyBytes) == 0 {
		return nil
	}
	err := applyNext(m.o.Mirrors, columnar.RelationChange{Relation: m.rel.ID, Rows: m.rows.NewRecord(), Keys: m.keys, New: m.filling, Deletes: m.deletes})
	m.keys, m.deletes, m.keyBytes, m.rowBytes = m.keys[:0], m.deletes[:0], m.keyBytes[:0], 0
	return err
}
