package wire

import (
	"encoding/binary"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/varint"
)

// Config is what a child is told in Hello.
type Config struct {
	Version     int
	MemoryLimit int64 // DuckDB's memory_limit, bytes
	DataLimit   int64 // RLIMIT_DATA, bytes; 0: none
	Threads     int
	TempDir     string
	// Directories are all that the child may read.
	Directories []string
	// BlobCache is the budget for inline rows and deletion bitmaps, bytes.
	BlobCache int64
	// ColumnCache is the budget for cached columns of segments, bytes.
	ColumnCache int64
}

// Query is one query: SQL in fragments with the scan of a relation between each two.
type Query struct {
	// ResultBuffer is DuckDB's streaming_buffer_size for the query.
	ResultBuffer int64

	Fragments []string
	Scans     []Scan
	Relations []Relation
	// Blobs are payloads by key; those not cached under a lasting key begin with '#' and are dropped after the query.
	Blobs []Blob
}

// Blob is the payload of a key: roaring's own format for a deletion bitmap, an Arrow IPC stream for inline rows.
type Blob struct {
	Key  string
	Data []byte
}

// Scan is a use of a relation with the columns that it needs, which are named c0, c1... by their index in the relation.
type Scan struct {
	Relation int
	Columns  []int
	// OneIn estimates among how many rows of the segments the query's filter keeps one; 0: unknown.
	OneIn int64
}

// Relation is the snapshot of one relation.
type Relation struct {
	ID       uint64 // see duck.Source
	Columns  []Column
	Segments []Segment
	Batches  []Batches
}

// Column is a column's stored name and its DuckDB type as SQL.
//
// Before is the column's value, as SQL, in the rows that were stored before the column was added.
type Column struct{ Name, Type, Before string }

// Segment is a Parquet file; Deleted is a blob's key, "" for none. Columns are as in duck.Segment.
type Segment struct {
	Path    string
	Rows    int64
	Columns []string
	Deleted string
}

// IsPlaceColumn reports whether a file's column of this name hides the one by which DuckDB numbers files or rows.
func IsPlaceColumn(name string) bool {
	return strings.EqualFold(name, "file_index") || strings.EqualFold(name, "file_row_number")
}

// Batches are record batches from a file (Path, Bytes) or a blob (Key).
type Batches struct {
	Path    string
	Bytes   int64
	Key     string
	Rows    int64
	Deleted string
}

// Failure is an error of the child.
type Failure struct {
	Type    uint32 // duckdb_error_type
	Message string
}

type encoder []byte

func (e *encoder) uint(n uint64)   { *e = binary.AppendUvarint(*e, n) }
func (e *encoder) str(s string)    { e.uint(uint64(len(s))); *e = append(*e, s...) }
func (e *encoder) bytes(s []byte)  { e.uint(uint64(len(s))); *e = append(*e, s...) }
func (e *encoder) strs(s []string) { seq(e, s, (*encoder).str) }

func seq[T any](e *encoder, s []T, f func(*encoder, T)) {
	e.uint(uint64(len(s)))
	for _, v := range s {
		f(e, v)
	}
}

// Append appends the encoded query.
func (q *Query) Append(dst []byte) []byte {
	e := (*encoder)(&dst)
	e.strs(q.Fragments)
	seq(e, q.Scans, func(e *encoder, s Scan) {
		e.uint(uint64(s.Relation))
		seq(e, s.Columns, func(e *encoder, n int) { e.uint(uint64(n)) })
		e.uint(uint64(s.OneIn))
	})
	seq(e, q.Relations, func(e *encoder, r Relation) {
		e.uint(r.ID)
		seq(e, r.Columns, func(e *encoder, c Column) { e.str(c.Name); e.str(c.Type); e.str(c.Before) })
		seq(e, r.Segments, func(e *encoder, s Segment) {
			e.str(s.Path)
			e.uint(uint64(s.Rows))
			e.strs(s.Columns)
			e.str(s.Deleted)
		})
		seq(e, r.Batches, func(e *encoder, b Batches) {
			e.str(b.Path)
			e.uint(uint64(b.Bytes))
			e.str(b.Key)
			e.uint(uint64(b.Rows))
			e.str(b.Deleted)
		})
	})
	e.uint(uint64(q.ResultBuffer))
	seq(e, q.Blobs, func(e *encoder, b Blob) { e.str(b.Key); e.bytes(b.Data) })
	return *e
}

type decoder struct{ varint.Decoder }

// natural reads an unsigned varint that fits an int64.
func (d *decoder) natural() int64 {
	n := int64(d.Uint())
	if n < 0 {
		d.Fail()
	}
	return max(n, 0)
}

// list reads a counted list.
func list[T any](d *decoder, f func(*decoder) T) (s []T) {
	for n := d.Count(); n > 0 && d.Err() == nil; n-- {
		s = append(s, f(d))
	}
	return s
}

// DecodeQuery reads what Append wrote. Blob data share b.
func DecodeQuery(b []byte) (*Query, error) {
	d := &decoder{varint.NewDecoder(b)}
	q := &Query{Fragments: list(d, (*decoder).Text)}
	q.Scans = list(d, func(d *decoder) Scan {
		return Scan{
			Relation: int(d.natural()),
			Columns:  list(d, func(d *decoder) int { return int(d.natural()) }),
			OneIn:    d.natural(),
		}
	})
	q.Relations = list(d, func(d *decoder) Relation {
		return Relation{
			ID:      d.Uint(),
			Columns: list(d, func(d *decoder) Column { return Column{Name: d.Text(), Type: d.Text(), Before: d.Text()} }),
			Segments: list(d, func(d *decoder) Segment {
				return Segment{Path: d.Text(), Rows: d.natural(), Columns: list(d, (*decoder).Text), Deleted: d.Text()}
			}),
			Batches: list(d, func(d *decoder) Batches {
				return Batches{Path: d.Text(), Bytes: d.natural(), Key: d.Text(), Rows: d.natural(), Deleted: d.Text()}
			}),
		}
	})
	q.ResultBuffer = d.natural()
	q.Blobs = list(d, func(d *decoder) Blob { return Blob{d.Text(), d.Bytes()} })
	if !d.Done() {
		return nil, errs.New(errs.Internal, "analytical engine: malformed query message")
	}
	return q, q.check()
}

// check fails if an index in the query is out of range, so that the child can follow the indexes without checks.
func (q *Query) check() error {
	ok := len(q.Fragments) == len(q.Scans)+1
	for _, s := range q.Scans {
		if s.Relation >= len(q.Relations) {
			return errs.New(errs.Internal, "analytical engine: scan of relation %d of %d", s.Relation, len(q.Relations))
		}
		for _, c := range s.Columns {
			ok = ok && c < len(q.Relations[s.Relation].Columns)
		}
	}
	for _, r := range q.Relations {
		for _, s := range r.Segments {
			ok = ok && (len(s.Columns) == 0 || len(s.Columns) == len(r.Columns))
		}
	}
	if !ok {
		return errs.New(errs.Internal, "analytical engine: inconsistent query message")
	}
	return nil
}

// Append appends the encoded failure.
func (f Failure) Append(dst []byte) []byte {
	e := (*encoder)(&dst)
	e.uint(uint64(f.Type))
	e.str(f.Message)
	return *e
}

// DecodeFailure reads what Append wrote.
func DecodeFailure(b []byte) Failure {
	d := &decoder{varint.NewDecoder(b)}
	return Failure{uint32(d.Uint()), d.Text()}
}
