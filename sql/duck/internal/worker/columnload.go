package worker

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/duck/internal/wire"
)

// maintain loads and drops what the caches hold, on a connection of its own, for the life of the process.
func (p *process) maintain(con *connection) {
	sweep := time.NewTicker(sweepEvery)
	drop := func(tables ...*columnTable) {
		for _, t := range tables {
			_ = con.execute("DETACH DATABASE IF EXISTS " + t.name) // fails only with the whole instance
		}
	}
	loads := 0
	for {
		if t := p.columns.next(); t != nil {
			loads++
			t.name = fmt.Sprintf("cached%d", loads)
			if err := t.load(con); err != nil {
				drop(t) // a segment has gone, or memory is short: queries go on reading Parquet
			} else {
				p.columns.publish(t)
			}
		} else {
			select {
			case <-p.columns.wake:
			case <-sweep.C:
				p.cache.sweep()
			}
		}
		drop(p.columns.evict()...)
	}
}

// load reads the segments into a database of the table's own: a checkpoint compresses it, and waits for no query. Compressed
// tables take a seventh of the memory, and keep the dictionaries by which strings are grouped fast.
func (t *columnTable) load(con *connection) error {
	before, err := con.integer(tableBytes)
	if err != nil {
		return err
	}
	create := "CREATE TABLE " + t.name + ".segments AS " + t.files()
	err = con.execute(fmt.Sprintf("ATTACH ':memory:' AS %s (COMPRESS); %s; CHECKPOINT %[1]s", t.name, create))
	if err == nil && !t.keepsSigns(con) { // The table is loaded again without compression.
		err = con.execute(fmt.Sprintf("DETACH %s; ATTACH ':memory:' AS %[1]s; %s", t.name, create))
	}
	if err != nil {
		return err
	}
	after, err := con.integer(tableBytes)
	t.bytes = max(after-before, 0)
	return err
}

// keepsSigns reports whether the table has -0 where the files have: DuckDB's compression takes it for 0 in a run of zeros.
func (t *columnTable) keepsSigns(con *connection) bool {
	for _, k := range t.columns {
		if typ := t.relation.Columns[k].Type; typ != "DOUBLE" && typ != "FLOAT" {
			continue
		}
		places := fmt.Sprintf("SELECT bit_xor(hash(file_index, file_row_number)) FILTER (signbit(c%d)) FROM %%s WHERE c%[1]d = 0", k)
		differs, err := con.integer(fmt.Sprintf("SELECT CAST(("+places+") IS DISTINCT FROM ("+places+") AS BIGINT)", t.name+".segments", "("+t.files()+")"))
		if err != nil || differs != 0 {
			return false
		}
	}
	return true
}

// files is the query of the table's rows in the segments' files.
func (t *columnTable) files() string {
	var b strings.Builder
	segments := t.relation.Segments
	for from, to := 0, 0; from < len(segments); from = to {
		for to < len(segments) && slices.Equal(segments[to].Columns, segments[from].Columns) {
			to++
		}
		if from > 0 {
			b.WriteString(" UNION ALL ")
		}
		writeFiles(&b, t.relation, segments[from:to], t.columns, fmt.Sprintf(", CAST(file_index + %d AS INTEGER) AS file_index, file_row_number", from), "")
	}
	return b.String()
}

// tableBytes asks what all of DuckDB's own tables take.
const tableBytes = "SELECT memory_usage_bytes + temporary_storage_bytes FROM duckdb_memory() WHERE tag = 'IN_MEMORY_TABLE'"

// integer runs a query of one integer.
func (c *connection) integer(sql string) (int64, error) {
	q, encoded, err := c.start(sql)
	if err != nil {
		return 0, err
	}
	defer q.close()
	types, err := wire.DecodeTypes(encoded)
	if err != nil {
		return 0, err
	}
	frame, err := q.next(frameBytes)
	if frame == nil {
		return 0, errs.New(errs.Internal, "duckdb: no row: %v", err)
	}
	_, vectors, _, err := wire.DecodeBatch(frame[wire.HeaderSize:], types)
	if err != nil {
		return 0, err
	}
	return vectors[0].Int(0), nil
}
