package inspect

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
	"github.com/miracledb/miracledb/views/version"
)

// Digest summarizes the rows of a relation, regardless of their order. Backups store it, so its definition must not
// change.
type Digest struct {
	Rows int64 `json:"rows"`
	// Hash is the sum, modulo 2^128, of the XXH3-128 of each row in the heap's encoding, as 32 hex digits.
	Hash string `json:"hash"`
}

// digestDigits is the number of significant digits of a view's floating-point values that enter a digest. Further
// digits depend on the order in which the input rows arrived.
const digestDigits = 6

// Digests returns the digest of every table, stream, table of rejected records and running materialized view in the snapshot v. Dropped
// columns are ignored.
func Digests(ctx context.Context, v *version.Version) (map[delta.RelationID]Digest, error) {
	return UpdateDigests(ctx, v, nil)
}

// UpdateDigests is like Digests, but reuses known results: for a relation that is in the map unchanged, it returns that digest without reading
// the rows.
func UpdateDigests(ctx context.Context, v *version.Version, unchanged map[delta.RelationID]Digest) (map[delta.RelationID]Digest, error) {
	all := map[delta.RelationID]Digest{}
	for _, rel := range v.Catalog.Relations() {
		switch rel.Kind {
		case catalog.Table, catalog.Stream, catalog.Rejected, catalog.MaterializedView:
		default:
			continue
		}
		if v.View(rel.ID).Broken != nil {
			continue
		}
		if d, ok := unchanged[rel.ID]; ok {
			all[rel.ID] = d
			continue
		}
		d := digester{rel: rel, schema: rel.RowSchema()}
		read := d.readHeap
		// Streams and append-only views have their rows in the column store.
		if rel.OnlyAdds() {
			read = d.readColumns
		}
		if err := read(ctx, viewstore.ReadingOf(v)); err != nil {
			return nil, fmt.Errorf("reading %q: %w", rel.Name, err)
		}
		sum := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, d.sum.Hi), d.sum.Lo)
		all[rel.ID] = Digest{Rows: d.rows, Hash: fmt.Sprintf("%x", sum)}
	}
	return all, nil
}

// digester accumulates the digest of one relation.
type digester struct {
	rel    *catalog.Relation
	schema *row.Schema
	rows   int64
	sum    xxh3.Uint128
	buf    []byte
}

func (d *digester) readHeap(ctx context.Context, from *viewstore.Reading) error {
	var r row.Row
	return viewstore.ScanStored(ctx, d.rel, from.Heap(d.rel), func(_, encoded []byte, weight int64) (err error) {
		if r, err = rows.DecodeBorrowed(d.rel, encoded, r); err == nil {
			d.add(r, weight)
		}
		return err
	})
}

func (d *digester) readColumns(ctx context.Context, from *viewstore.Reading) error {
	return from.ScanColumns(ctx, d.rel.ID, nil, tick.PartRows, func(b processors.Batch) error {
		// A batch from before a column was added is narrower than the relation, and Widen supplies the missing values.
		width := min(int(b.Rows.NumCols()), len(d.rel.Columns))
		r := make(row.Row, width, len(d.rel.Columns))
		for i := range b.Len() {
			wide, err := rows.Widen(d.rel, viewstore.Peek(b.Rows, i, d.schema, r))
			if err != nil {
				return err
			}
			d.add(wide, 1)
		}
		return nil
	})
}

// add adds a row to the digest, weight times. It overwrites r.
func (d *digester) add(r row.Row, weight int64) {
	view := d.rel.Kind == catalog.MaterializedView
	if view {
		Normalize(r, d.schema, digestDigits)
	}
	for i := range d.rel.Columns {
		// Hidden columns of a view are ignored, because a downsampling view keeps aggregate states there that depend on the order of its
		// input.
		if c := &d.rel.Columns[i]; c.Dropped || view && c.Hidden {
			r[i] = row.Null
		} else if r[i].Kind() == row.KindFloat && r[i].IsNaN() {
			r[i] = row.NewFloat(math.NaN()) // the bits of a NaN depend on the operation that produced it
		}
	}
	d.buf = row.EncodeRow(d.buf[:0], r)
	h := xxh3.Hash128(d.buf)
	high, low := bits.Mul64(h.Lo, uint64(weight)) // These lines add h times weight to the sum, in 128 bits.
	var carry uint64
	d.sum.Lo, carry = bits.Add64(d.sum.Lo, low, 0)
	d.sum.Hi += high + h.Hi*uint64(weight) + carry
	d.rows += weight
}

// Normalize rewrites r in place, and removes the differences that depend on the order in which a view's input arrived. It rounds
// floating-point numbers to the given number of significant digits, and gives equal values (such as 1.0 and 1.00) the same encoding.
func Normalize(r row.Row, schema *row.Schema, digits int) row.Row {
	for i, v := range r {
		switch t := schema.Columns[i].Type; {
		case v.IsNull():
		case row.KindOf(t.OID) == row.KindFloat && v.Float() != 0:
			r[i] = row.NewText(strconv.FormatFloat(v.Float(), 'e', digits-1, 64))
		// The key encoding is the same for equal values. A float gets here only if it is 0 or -0.
		case row.KindOf(t.OID) == row.KindFloat, t.OID == row.Numeric, t.OID == row.Interval, t.OID == row.BPChar, t.OID == row.JSONB:
			r[i] = row.NewBytes(row.AppendKey(nil, t, v, false))
		}
	}
	return r
}
