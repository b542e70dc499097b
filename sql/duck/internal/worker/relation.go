package worker

/*
#include <stdlib.h>
#include "engine.h"
*/
import "C"

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/RoaringBitmap/roaring/v2"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/duck/internal/wire"
)

// composer puts the snapshots of a query's relations into its text, and holds what the text refers to until the query
// has ended.
type composer struct {
	cache   *cache
	columns *columnCache
	misses  []miss
	con     *connection
	query   *wire.Query
	blobs   map[string]wire.Blob
	held    []*entry
	release []func()
}

// holdBlobs keeps the blobs of the query in the cache until it ends. It reports whether some blob is neither cached nor sent with the query.
func (c *composer) holdBlobs() (isMissing bool, _ error) {
	need := func(key string, batches bool) error {
		if key == "" || c.entry(key) != nil {
			return nil
		}
		if e := c.cache.get(key); e != nil {
			c.held = append(c.held, e)
			return nil
		}
		b, ok := c.blobs[key]
		if !ok {
			isMissing = true
			return nil
		}
		e := batchesEntry(b)
		if !batches {
			var err error
			if e, err = bitmapEntry(b); err != nil {
				return err
			}
		}
		c.held = append(c.held, c.cache.put(e))
		return nil
	}
	for _, r := range c.query.Relations {
		for _, s := range r.Segments {
			if err := need(s.Deleted, false); err != nil {
				return false, err
			}
		}
		for _, b := range r.Batches {
			if err := need(b.Deleted, false); err != nil {
				return false, err
			}
			if err := need(b.Key, true); err != nil {
				return false, err
			}
		}
	}
	return isMissing, nil
}

func (c *composer) entry(key string) *entry {
	for _, e := range c.held {
		if e.key == key {
			return e
		}
	}
	return nil
}

func (c *composer) bitmap(key string) *roaring.Bitmap {
	if key == "" {
		return nil
	}
	return c.entry(key).bitmap
}

func (c *composer) close() {
	for _, f := range c.release {
		f()
	}
	for _, e := range c.held {
		c.cache.release(e)
	}
}

// text is the whole SQL.
func (c *composer) text() (string, error) {
	var b strings.Builder
	b.WriteString(c.query.Fragments[0])
	for i, s := range c.query.Scans {
		if err := c.scan(&b, s); err != nil {
			return "", err
		}
		b.WriteString(c.query.Fragments[i+1])
	}
	return b.String(), nil
}

// scan writes one relation as a subquery whose columns are named c and their index in the relation.
func (c *composer) scan(b *strings.Builder, s wire.Scan) error {
	r := c.query.Relations[s.Relation]
	b.WriteByte('(')
	parts := 0
	next := func() { // It is called before each SELECT of the union.
		parts++
		if parts > 1 {
			b.WriteString(" UNION ALL ")
		}
	}
	if err := c.segments(b, r, s.Columns, s.OneIn, next); err != nil {
		return err
	}
	for _, batches := range r.Batches {
		if err := c.batches(b, r, batches, s.Columns, next); err != nil {
			return err
		}
	}
	if parts == 0 {
		writeColumns(b, r, s.Columns, func(int) string { return "NULL" })
		b.WriteString(" WHERE false")
	}
	b.WriteByte(')')
	return nil
}

// writeColumns writes SELECT and the columns, each cast to the type that the query was written for; name gives a column's
// name in the part.
func writeColumns(b *strings.Builder, r wire.Relation, columns []int, name func(int) string) {
	b.WriteString("SELECT ")
	if len(columns) == 0 {
		b.WriteString("1 AS one")
	}
	for i, k := range columns {
		if i > 0 {
			b.WriteString(", ")
		}
		fmt.Fprintf(b, "CAST(%s AS %s) AS c%d", name(k), r.Columns[k].Type, k)
	}
}

// segments writes a relation's segments in their order: neighbours in one cached table as one scan of it, other neighbours with
// the same column names as one read_parquet.
func (c *composer) segments(b *strings.Builder, r wire.Relation, columns []int, oneIn int64, next func()) (err error) {
	places, release := c.columns.acquire(r, columns)
	c.release = append(c.release, release)
	continues := func(i int) bool {
		if places[i].table != places[i-1].table {
			return false
		}
		isCached := places[i].table != nil
		return isCached || slices.Equal(r.Segments[i].Columns, r.Segments[i-1].Columns)
	}
	for from, to := 0, 0; from < len(places) && err == nil; from = to {
		to = from + 1
		for to < len(places) && continues(to) {
			to++
		}
		next()
		if segments := r.Segments[from:to]; places[from].table != nil {
			err = c.cached(b, r, segments, places[from:to], columns)
		} else {
			c.misses = append(c.misses, miss{r, segments, columns})
			writeFiles(b, r, segments, columns, "", cardinality(segments, oneIn))
			err = c.living(b, " WHERE", segments)
		}
	}
	return err
}

// assumedOneIn is DuckDB's guess for any filter over Parquet files: it keeps one row in five.
const assumedOneIn = 5

// cardinality is the option of read_parquet that corrects this guess for a more selective filter. DuckDB takes no distinct counts
// for files, so it is told the number of rows from which its guess gives our estimate.
func cardinality(segments []wire.Segment, oneIn int64) string {
	if oneIn <= assumedOneIn {
		return ""
	}
	return fmt.Sprintf(", explicit_cardinality = %d", assumedOneIn*max(rowsOf(segments)/oneIn, 1))
}

// cached writes the scan of some segments of one cached table.
func (c *composer) cached(b *strings.Builder, r wire.Relation, segments []wire.Segment, places []place, columns []int) error {
	t := places[0].table
	writeColumns(b, r, columns, numbered)
	fmt.Fprintf(b, " FROM %s.segments", t.name)
	byIndex := make([]wire.Segment, len(t.relation.Segments))
	low, high := len(byIndex), 0
	var indexes []string
	for i, p := range places {
		byIndex[p.index] = segments[i]
		low, high, indexes = min(low, p.index), max(high, p.index), append(indexes, strconv.Itoa(p.index))
	}
	switch len(places) {
	case len(byIndex):
		return c.living(b, " WHERE", byIndex)
	case high - low + 1:
		fmt.Fprintf(b, " WHERE file_index BETWEEN %d AND %d", low, high)
	default:
		fmt.Fprintf(b, " WHERE file_index IN (%s)", strings.Join(indexes, ", "))
	}
	return c.living(b, " AND", byIndex)
}

func numbered(column int) string { return "c" + strconv.Itoa(column) }

// decoded reads a stored column. An interval arrives as its 16 bytes.
func decoded(c wire.Column, name string) string {
	if c.Type == "INTERVAL" {
		return "mdb_interval(" + name + ")"
	}
	return name
}

// writeFiles writes segments with the same column names as one read_parquet; extra follows the columns, and options the files.
func writeFiles(b *strings.Builder, r wire.Relation, segments []wire.Segment, columns []int, extra, options string) {
	writeColumns(b, r, columns, func(k int) string {
		name := r.Columns[k].Name
		if s := segments[0].Columns; len(s) > 0 {
			name = s[k]
		}
		if name == "" {
			return r.Columns[k].Before
		}
		return decoded(r.Columns[k], identifier(name))
	})
	b.WriteString(extra + " FROM read_parquet([")
	for i, s := range segments {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(literal(s.Path))
	}
	b.WriteString("], can_have_nan = true" + options + ")") // the maximum of floats in a footer leaves NaN out
}

// living writes a keyword, WHERE or AND, and the condition that excludes deleted rows. It writes nothing if no file has any.
func (c *composer) living(b *strings.Builder, keyword string, segments []wire.Segment) error {
	if !slices.ContainsFunc(segments, func(s wire.Segment) bool { return s.Deleted != "" }) {
		return nil
	}
	d := C.mdb_deleted_make(C.uint64_t(len(segments)))
	if d == nil {
		return errOutOfMemory
	}
	c.release = append(c.release, func() { C.mdb_deleted_unref(d) })
	for i, s := range segments {
		bm := c.bitmap(s.Deleted)
		if bm == nil || bm.IsEmpty() {
			continue
		}
		if rows := uint64(bm.Maximum()) + 1; rows > uint64(s.Rows) {
			return errs.New(errs.Internal, "row %d of %s is deleted, which has %d", rows-1, s.Path, s.Rows)
		}
		words := bm.ToDense()
		C.mdb_deleted_set(d, C.uint64_t(i), (*C.uint64_t)(&words[0]), C.uint64_t(len(words)*64))
		if *elementOf(d, i) == nil {
			return errOutOfMemory
		}
	}
	fmt.Fprintf(b, "%s NOT mdb_deleted(%d, CAST(file_index AS BIGINT), file_row_number)", keyword, handle(d))
	return nil
}

// batches writes the SELECT of a tail file or of inline rows, unless no row of them is left.
func (c *composer) batches(b *strings.Builder, r wire.Relation, batches wire.Batches, columns []int, next func()) error {
	if batches.Rows == 0 {
		return nil
	}
	key, limit := batches.Key, int64(1<<62) // A blob is read to its end.
	if batches.Path != "" {
		key, limit = "tail:"+batches.Path, batches.Bytes
	}
	e := c.entry(key)
	if e == nil { // a tail seen for the first time in this query
		if e = c.cache.get(key); e == nil {
			l, err := openBatches(batches.Path)
			if err != nil {
				return err
			}
			e = c.cache.put(&entry{key: key, batches: l})
		}
		c.held = append(c.held, e)
	}
	if err := e.batches.extend(c.con, limit); err != nil {
		return err
	}
	s, err := e.batches.snapshot(batches.Rows, c.bitmap(batches.Deleted))
	if err != nil || s == nil {
		return err
	}
	c.release = append(c.release, func() { C.mdb_snapshot_unref(s) })
	next()
	writeColumns(b, r, columns, func(k int) string { return decoded(r.Columns[k], numbered(k)) })
	fmt.Fprintf(b, " FROM mdb_batches(%d)", snapshotHandle(s))
	return nil
}
