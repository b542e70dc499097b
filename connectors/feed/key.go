package feed

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

const (
	// countsMemory bounds the memory of one Key's counts. The rest is on disk.
	countsMemory = 4 * limit.MiB
	// spareCounts is by how many the values that have lost their row may outnumber the rows before the rows are counted again.
	spareCounts = 1 << 20
)

// Key is the columns by which one consumer identifies the rows of a table or view. Unless the relation's definition makes them unique, the
// Key counts the rows of each value, and keeps those counts from one call of NetChanges to the next. The consumer closes it.
type Key struct {
	columns []int

	// counts is nil if nothing is counted. Between two reads it has the rows of rel at the Position at.
	counts *spill.Index
	rel    *catalog.Relation
	at     log.Position
	// rows counts all rows, surplus those beyond the first of their value, and vacated how often a value has lost its last row.
	rows, surplus, vacated int64
}

// NewKey returns the Key with some indexes in the relation's Columns.
func NewKey(columns []int) *Key { return &Key{columns: columns} }

// Close releases the counts. Like the methods that NetChanges calls, it accepts nil.
func (k *Key) Close() {
	if k != nil && k.counts != nil {
		k.counts.Close()
		*k = Key{columns: k.columns}
	}
}

func (k *Key) append(dst []byte, rel *catalog.Relation, one row.Row) []byte {
	for _, i := range k.columns {
		dst = row.AppendKey(dst, rel.Columns[i].Type, one[i], false)
	}
	return dst
}

// isUniqueSince reports whether the relation's definition has made the key unique at all Positions from one on.
func (k *Key) isUniqueSince(rel *catalog.Relation, at log.Position) bool {
	if rel.Keyed() && !slices.ContainsFunc(rel.Key, func(i int) bool { return !slices.Contains(k.columns, i) }) {
		return true
	}
	_, _, unique := rel.UniqueKey(k.columns)
	return unique && rel.Kind == catalog.Table && !at.Less(rel.Since) && !slices.ContainsFunc(k.columns, func(i int) bool { return !rel.Columns[i].NotNull })
}

func (k *Key) hasDuplicates() bool { return k != nil && k.surplus > 0 }

// count adds a weight to the rows of a value.
func (k *Key) count(value []byte, weight int64) error {
	if k.counts == nil {
		return nil
	}
	stored, err := k.counts.Get(0, value)
	if err != nil {
		return err
	}
	was := int64(stored)
	k.rows, k.surplus = k.rows+weight, k.surplus+max(was+weight, 1)-max(was, 1)
	if was+weight == 0 {
		k.vacated++
	}
	k.counts.Set(0, value, uint64(was+weight))
	return k.counts.MakeRoom()
}

// begin brings the counts to the place from which a read begins, and returns that place. It postpones a snapshot that would have duplicates.
func (k *Key) begin(ctx context.Context, r *reader, v *version.Version, from Place) (_ Place, err error) {
	if k == nil {
		return from, nil
	}
	unsent := from.Snapshot && from.Skip == 0
	if unsent {
		if from.After, err = r.snapshotAt(v, from.After); err != nil {
			return from, err
		}
	}
	if k.rel != r.rel || k.at != from.After || k.vacated > k.rows+spareCounts {
		if err := k.recount(ctx, r, v, from); err != nil {
			return from, err
		}
	}
	if k.hasDuplicates() && unsent && from.After != v.At {
		return k.begin(ctx, r, v, Place{After: v.At, Snapshot: true})
	}
	k.rel = nil // until the read has reached its end
	switch {
	case !k.hasDuplicates():
		return from, nil
	case unsent:
		return from, k.notUnique(r.rel)
	}
	return from, errs.SQL(codes.UniqueViolation, "key (%s) was not unique in %q at position %v, from which its changes continue: set a key that is unique, "+
		"or drop the relation from the publication and add it again", k.names(r.rel), r.rel.Name, from.After)
}

// recount counts the rows of the version and takes back the changes since the place, because the rows at a place cannot always be read.
func (k *Key) recount(ctx context.Context, r *reader, v *version.Version, from Place) error {
	k.Close()
	if k.isUniqueSince(r.rel, from.After) {
		return nil
	}
	k.counts = r.o.Spill.NewIndex(countsMemory)
	var value []byte
	count := func(one row.Row, weight int64) error {
		if one == nil {
			return nil
		}
		value = k.append(value[:0], r.rel, one)
		return k.count(value, weight)
	}
	if err := r.rowsAt(ctx, v, v.At, func(_ origin, _, one row.Row) error { return count(one, 1) }); err != nil {
		return err
	}
	return r.history(ctx, v, Place{After: from.After}, func(_ origin, before, after row.Row) error { return errors.Join(count(after, -1), count(before, 1)) })
}

// end notes that the counts have reached a Position, and fails if the changes up to it could not all be passed on.
func (k *Key) end(rel *catalog.Relation, at log.Position) error {
	if k.hasDuplicates() {
		return k.notUnique(rel)
	}
	if k != nil {
		k.rel, k.at = rel, at
	}
	return nil
}

func (k *Key) notUnique(rel *catalog.Relation) error {
	return errs.SQL(codes.UniqueViolation, "key (%s) is not unique in %q: remove the duplicates, or set a key that is unique", k.names(rel), rel.Name)
}

func (k *Key) names(rel *catalog.Relation) string {
	var names []string
	for _, i := range k.columns {
		names = append(names, rel.Columns[i].Name)
	}
	return strings.Join(names, ", ")
}
