package buffer

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
)

// Sorted provides the last version of each changed row, by table and in key order, which is how a large commit is written to the tables. It is
// valid until its Buffer changes.
//
// A table that was written with ascending keys is already a sorted run in the Buffer, and is read in place (runs). The rows of the other tables
// go through an external sort (others), because reading them through the Buffer's index would take a seek for each.
type Sorted struct {
	b      *Buffer
	runs   map[delta.RelationID]*definition
	others *spill.Sorter
}

// maxRunGap is the greatest average distance in bytes between the records of a table at which its sorted run is still read in place. Such a
// read also scans the records of other tables in between, so many interleaved tables would each scan the whole Buffer. A table whose
// records are further apart goes through the sorter instead.
const maxRunGap = 2 << 10

// NewSorted returns an empty Sorted. The caller must call Sort before it reads the rows, and must close it.
func (b *Buffer) NewSorted() *Sorted {
	return &Sorted{b, map[delta.RelationID]*definition{}, b.space.NewSorter(spill.SorterOptions{Memory: b.indexMemory, Seekable: true})}
}

// Sort sorts the changes of the tables that cannot be read in place. It only reads the Buffer, so other goroutines may read the Buffer meanwhile.
func (s *Sorted) Sort(ctx context.Context) error {
	b := s.b
	versions := map[delta.RelationID]int{} // the number of schema versions under which each relation was written
	for rel := range b.Relations {
		versions[rel.ID]++
	}
	// unsorted marks the definitions whose records go through the sorter, and the offsets [from, to) cover all those records.
	from, to := b.records.End(), int64(0)
	unsorted := make([]bool, len(b.definitions))
	for i := range b.definitions {
		d := &b.definitions[i]
		// A rollback does not lower d.end, which may therefore lie beyond the last record.
		end := min(d.end, b.records.End())
		isDense := len(versions) == 1 || end-d.first.offset <= int64(d.count)*maxRunGap
		switch {
		case d.dropped || !d.rel.Keyed() || d.rel.Events != nil: // Dropped relations and streams are not sorted.
		case !d.unsorted && versions[d.rel.ID] == 1 && isDense: // The table's records are in key order already, and are read in place.
			s.runs[d.rel.ID] = d
		default:
			unsorted[i] = true
			from, to = min(from, d.first.offset), max(to, end)
		}
	}
	var key []byte
	for r, err := range b.scan(from, to) {
		if err == nil && r.kind != claim && unsorted[r.owner] {
			key = append(binary.BigEndian.AppendUint32(key[:0], uint32(r.Relation.ID)), r.Key...)
			err = s.others.Add(key, r.New)
		}
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return nil
}

// Relations lists the changed tables and streams.
func (s *Sorted) Relations() (ids []delta.RelationID) {
	for rel := range s.b.Relations {
		ids = append(ids, rel.ID)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Each calls fn with the changed rows of a table in key order. encoded is nil for a deleted row. A row may lack the columns that the transaction
// added after writing it. fn may keep the byte slices.
func (s *Sorted) Each(table delta.RelationID, fn func(key, encoded []byte) error) error {
	d := s.runs[table]
	if d == nil {
		return s.eachSorted(table, fn)
	}
	for r, err := range s.b.scan(d.first.offset, min(d.end, s.b.records.End())) {
		if err == nil && r.changes(table) {
			err = fn(r.Key, r.New)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachSorted is Each for a table that has gone through the sorter, which may have several versions of a row. The sort is stable, so the last
// entry of each key is the row's final version.
func (s *Sorted) eachSorted(table delta.RelationID, fn func(key, encoded []byte) error) error {
	var lastKey, lastRow []byte
	err := s.others.Sorted(binary.BigEndian.AppendUint32(nil, uint32(table))).Each(func(key, encoded []byte) (err error) {
		if lastKey != nil && !bytes.Equal(key, lastKey) {
			err = fn(lastKey, lastRow)
		}
		lastKey, lastRow = key, encoded
		// An empty value is a deleted row, for which fn must get nil.
		if len(encoded) == 0 {
			lastRow = nil
		}
		return err
	})
	if err != nil || lastKey == nil {
		return err
	}
	return fn(lastKey, lastRow)
}

// Close removes the files, and drops the reference to the Buffer.
func (s *Sorted) Close() {
	s.others.Close()
	*s = Sorted{}
}
