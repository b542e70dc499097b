package columnar

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/arrays"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// sealRows is the number of rows at which a tail's newest rows are sealed, which means joined into one batch that no longer changes. It
// equals DuckDB's vector size, because a larger batch crashes DuckDB's joins.
const sealRows = 2048

// sealBytes is the size at which wide rows are joined into a finished batch even though they are fewer than sealRows. The limit exists
// because the unfinished rows are copied again each time their small records are merged.
const sealBytes = 4 << 20

// maxOpenChunks is the number of small records above which a tail's newest rows, which are not in a finished batch yet, are merged into one
// record.
const maxOpenChunks = 16

// tail holds the unflushed rows of a relation in memory. The rows are numbered from 0 in the order of their arrival. New rows are open: they
// collect in small records until there are enough to be sealed, which means joined into one batch that no longer changes.
//
// The records are in Go's memory, and are never released explicitly, because snapshots share them.
type tail struct {
	refCount
	schema *arrow.Schema
	file   tailFile

	sealed      []arrow.Record // the finished batches, each of at most sealRows rows
	sealedBytes int64
	sealedRows  int64
	open        []arrow.Record // the rows after the finished batches, fewer than sealRows in all
	openRows    int64
	openBytes   int64
	nan         []int // the decimal columns that may contain a NaN

	dead     deadRows
	tailKeys // empty unless the relation is keyed
	memory   int64

	arrivals arrivals
	// runs says which append brought each row, and is empty for a keyed relation. It is only appended to, because snapshots share it.
	runs []run
}

func newTail(fs vfs.FS, path string, schema *arrow.Schema) (*tail, error) {
	f, err := fs.Create(path, vfs.WriteCategory)
	if err != nil {
		return nil, fileError("create", path, err)
	}
	t := &tail{schema: schema, file: tailFile{path: path, file: f}}
	t.refCount.free = func(bool) {
		f.Close()
		fs.Remove(path)
	}
	t.refCount.refs.Store(1)
	return t, nil
}

func (t *tail) rows() int64 { return t.sealedRows + t.openRows }

// append adds the rows of rec to the tail, and finishes (seals) each batch that becomes full.
func (t *tail) append(rec arrow.Record) error {
	rec.Retain()
	size := recordBytes(rec)
	t.memory += size
	t.nan = AppendNaNColumns(t.nan, rec)
	n := rec.NumRows()
	// The unfinished batch is sealed as it is. Filling it up from a large record would copy rows that the record keeps in memory anyway.
	if n >= 2*sealRows {
		if err := t.seal(); err != nil {
			return err
		}
	}
	for from := int64(0); from < n; {
		take := min(sealRows-t.openRows, n-from)
		part := rec
		if take < n {
			part = rec.NewSlice(from, from+take)
		}
		t.open = append(t.open, part)
		t.openRows += take
		t.openBytes += size * take / n
		from += take
		if t.openRows == sealRows || t.openBytes >= sealBytes {
			if err := t.seal(); err != nil {
				return err
			}
		}
	}
	if len(t.open) > maxOpenChunks {
		merged, err := concatenate(t.schema, t.open)
		if err != nil {
			return err
		}
		t.open = []arrow.Record{merged} // The slice is new, because snapshots still hold the old one.
	}
	return nil
}

// seal joins the tail's newest rows (open) into one finished batch, which no longer changes.
func (t *tail) seal() error {
	if t.openRows == 0 {
		return nil
	}
	rec, err := concatenate(t.schema, t.open)
	if err != nil {
		return err
	}
	t.sealedBytes += recordBytes(rec)
	t.sealed = append(t.sealed, rec)
	t.sealedRows += rec.NumRows()
	t.open, t.openRows, t.openBytes = nil, 0, 0
	return nil
}

// widenInto copies the tail's rows into w, whose schema may have further columns at the end. In such a column the rows get NULL, or the
// default with which the column was added (row.Absent).
func (t *tail) widenInto(w *tail, o *Options) error {
	p := newPadder(o, w.schema)
	for i, rec := range slices.Concat(t.sealed, t.open) {
		step, err := p.pieceRows(unpaddedOf(rec))
		if err != nil {
			return err
		}
		// The padded pieces of a record share their arrays of default values, and joining the pieces into larger batches would copy those
		// arrays. Each piece therefore becomes a batch of its own, unless the rows are still unsealed and all fit into one piece.
		apart := i < len(t.sealed) || step < t.openRows
		err = p.pad(unpaddedOf(rec), func(piece arrow.Record) error {
			if err := w.append(piece); err != nil || !apart {
				return err
			}
			return w.seal()
		})
		if err != nil {
			return err
		}
	}
	// The rows keep their numbers, so everything that refers to rows by number carries over unchanged.
	w.dead = deadRows{rows: t.dead.rows, shared: t.dead.shared}
	w.tailKeys, w.arrivals, w.runs = t.tailKeys, t.arrivals, t.runs
	return nil
}

// concatenate makes one record of several.
func concatenate(schema *arrow.Schema, recs []arrow.Record) (arrow.Record, error) {
	if len(recs) == 1 {
		return recs[0], nil
	}
	rows := int64(0)
	for _, rec := range recs {
		rows += rec.NumRows()
	}
	columns := make([]arrow.Array, schema.NumFields())
	parts := make([]arrow.Array, len(recs))
	for c := range columns {
		for i, rec := range recs {
			parts[i] = rec.Column(c)
		}
		a, err := arrays.Concatenate(parts)
		if err != nil {
			return nil, errs.New(errs.Internal, "columnar: %w", err)
		}
		columns[c] = a
	}
	return array.NewRecord(schema, columns, rows), nil
}

// recordBytes estimates the memory of the rows of rec. It ignores the rest of any larger buffers of which they are slices.
func recordBytes(rec arrow.Record) (n int64) {
	for _, a := range rec.Columns() {
		n += arrayBytes(a)
	}
	return n
}

func arrayBytes(a arrow.Array) int64 {
	n := int64(a.Len()) / 8 // This is the bitmap of nulls. Values of variable width also take 4 bytes each for an offset.
	switch a := a.(type) {
	case *array.String:
		return n + int64(a.Len())*4 + int64(len(a.ValueBytes()))
	case *array.Binary:
		return n + int64(a.Len())*4 + int64(len(a.ValueBytes()))
	case *array.List:
		if a.Len() == 0 {
			return n
		}
		first, _ := a.ValueOffsets(0)
		_, last := a.ValueOffsets(a.Len() - 1)
		elems := array.NewSlice(a.ListValues(), first, last)
		defer elems.Release()
		return n + int64(a.Len())*4 + arrayBytes(elems)
	}
	if t, ok := a.DataType().(arrow.FixedWidthDataType); ok {
		return n + int64(a.Len())*int64(t.BitWidth())/8
	}
	return n
}
