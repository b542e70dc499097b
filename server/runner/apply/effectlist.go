package apply

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// effect is the change of one row: a producer's own change, or a change that it causes through a foreign key, as by ON DELETE CASCADE.
//
// The field old is the row before the change. The field now is the row after it, which ON UPDATE actions follow, or nil if the row is deleted.
// The embedded Row is what is written under Key, and normally equals now. An update of the primary key is two effects. The first deletes the
// old key, so it has now but no Row. The second inserts the new key.
type effect struct {
	ingest.RecordChange
	old, now row.Row
	// offset is where the effect begins in its effectList, and end is where the next one does.
	offset, end int64
}

// effectList holds, in order, a producer's change and the changes that it causes through foreign keys (consequences.go). A cascade may change
// all rows of a table, so a long list spills to disk.
type effectList struct {
	o *tick.Options
	// first is the producer's own change. Most changes cause no others, so the fields records and index are created only when a second is
	// added.
	first effect
	// records has the encoded effects, which name their relations by an index in relations.
	records   spill.Log
	relations []*catalog.Relation
	// index maps a row or a unique value (see dependencyKey) to a number. The constants below name its key spaces, and say what the number means.
	index *spill.Index
	// count is the number of effects. written counts the effects that write a row instead of deleting one, not including first.
	count, written int
	// memory is how many bytes each of the fields records and index may hold before it spills to disk.
	memory int64
	buffer []byte
}

// These are the key spaces of effectList.index. Each comment says what the number stored under a key means.
const (
	lastOfRow      = iota // the offset plus one of the last effect on a row
	uniqueVacated         // 1 for a unique value that a replaced row had, and that no row has after all effects
	uniqueSupplied        // 1 for a unique value that some effect writes
	uniqueClaimed         // 1 for a unique value that claimUnique has seen
)

// effectReadBytes is the size of the read with which load fetches one effect from disk. A larger effect needs a larger read.
const effectReadBytes = 4 << 10

func newEffectList(o *tick.Options, first effect) *effectList {
	return &effectList{o: o, first: first, count: 1, memory: o.TickBytes() / waitShare}
}

func (l *effectList) close() {
	if l.index != nil {
		l.records.Close()
		l.index.Close()
	}
}

// add appends an effect to the list. It does not store f.Encoded, because load restores that field from the row.
func (l *effectList) add(f effect) error {
	if l.index == nil {
		space := l.o.RetryingSpill()
		l.records, l.index = space.NewLog("effects"), space.NewIndex(limit.Bytes(l.memory))
		if err := l.store(l.first); err != nil {
			return err
		}
		l.first.end = l.records.End()
	}
	l.count++
	if f.Row != nil {
		l.written++
	}
	return l.store(f)
}

func (l *effectList) store(f effect) error {
	relation := slices.Index(l.relations, f.Relation)
	if relation < 0 {
		relation = len(l.relations)
		l.relations = append(l.relations, f.Relation)
	}
	hasRow := 0
	if f.Row != nil {
		hasRow = 1
	}
	p := binary.AppendUvarint(l.buffer[:0], uint64(relation))
	p = binary.AppendUvarint(p, uint64(hasRow))
	for _, field := range [][]byte{f.Key, encodeNullable(f.old), encodeNullable(f.now)} {
		p = appendNullable(p, field)
	}
	offset := l.records.End()
	l.buffer = p
	l.records.Add(p)
	return l.set(lastOfRow, f.Relation.ID, f.Key, uint64(offset+1))
}

// load returns the effect that begins at an offset. The caller may keep it.
func (l *effectList) load(offset int64) (*effect, error) {
	reader := l.records.Read(offset, effectReadBytes)
	record, err := reader.Next()
	if err != nil {
		return nil, err
	}
	d := varint.NewDecoder(record)
	f := &effect{offset: offset, end: reader.Offset()}
	f.Relation = l.relations[d.Uint()]
	hasRow := d.Uint() == 1
	f.Key = bytes.Clone(readNullable(&d))
	old := readNullable(&d)
	now := bytes.Clone(readNullable(&d))
	if err := d.Err(); err != nil {
		return nil, err
	}
	if f.old, err = decodeNullable(f.Relation, old); err != nil {
		return nil, err
	}
	f.now, err = decodeNullable(f.Relation, now)
	if hasRow {
		f.Row, f.Encoded = f.now, now
	}
	return f, err
}

func encodeNullable(r row.Row) []byte {
	if r == nil {
		return nil
	}
	return rows.Encode(r)
}

func decodeNullable(rel *catalog.Relation, encoded []byte) (row.Row, error) {
	if encoded == nil {
		return nil, nil
	}
	return rows.Decode(rel, encoded)
}

// each calls fn with the effects in order, including those that fn adds. It stops at the first error.
func (l *effectList) each(fn func(*effect) error) error {
	if err := fn(&l.first); err != nil || l.count == 1 {
		return err
	}
	for offset := l.first.end; offset < l.records.End(); {
		f, err := l.load(offset)
		if err != nil {
			return err
		}
		if err := fn(f); err != nil {
			return err
		}
		offset = f.end
	}
	return nil
}

// eachLast calls fn with the last effect on each row, in the order of the list.
func (l *effectList) eachLast(fn func(*effect) error) error {
	return l.each(func(f *effect) error {
		last, err := l.get(lastOfRow, f.Relation.ID, f.Key)
		if err != nil || int64(last-1) != f.offset {
			return err
		}
		return fn(f)
	})
}

// last returns the last effect on a row, or nil if there is none.
func (l *effectList) last(rel delta.RelationID, key []byte) (*effect, error) {
	if l.count == 1 {
		if l.first.Relation.ID == rel && bytes.Equal(l.first.Key, key) {
			return &l.first, nil
		}
		return nil, nil
	}
	n, err := l.get(lastOfRow, rel, key)
	if err != nil || n == 0 {
		return nil, err
	}
	return l.load(int64(n - 1))
}

func (l *effectList) get(group uint32, id delta.RelationID, key []byte) (uint64, error) {
	return l.index.Get(group, []byte(dependencyKey(id, key)))
}

// set stores n for a row or a unique value in one key space of l.index. It then spills the list and the index to disk if they exceed their
// memory. A short list never touches the disk, which may be full.
func (l *effectList) set(group uint32, id delta.RelationID, key []byte, n uint64) error {
	l.index.Set(group, []byte(dependencyKey(id, key)), n)
	if l.records.End() <= l.memory {
		return nil
	}
	if l.records.End()-l.records.Spilled() > l.memory {
		if err := l.records.Spill(); err != nil {
			return err
		}
	}
	return l.index.MakeRoom()
}
