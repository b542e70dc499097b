package duck

import (
	"context"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql/duck/internal/wire"
)

// DuckDB passes 2,048 rows at a time between its operators, and its memory limit does not count these batches. It also computes a result
// ahead of its reader, into a buffer in which a string counts as 16 bytes whatever its length. So a query of wide rows reserves memory for
// its batches, and gets a shorter buffer.

const (
	// narrowBatch is the size up to which batches need no reservation, because the limits on the number of queries cover them.
	narrowBatch = 256 * limit.KiB
	// resultCopies counts the batches that are on their way to the reader: in the buffer, in the child's frame and in the parent's.
	resultCopies = 3
	// threadPages is about what a thread holds of a file of wide rows. DuckDB counts it, but fails a result halfway if there is no room.
	threadPages = 4 * limit.MiB
	// The buffer of one result may take 1/bufferShare of the memory limit.
	bufferShare = 16
	// countedBatch is the least that DuckDB counts for a batch with a column of variable width.
	countedBatch = 16 * maxBatchRows
	// loadedBatches is the size of a row group of DuckDB's own tables, which a load holds uncompressed.
	loadedBatches = 60
	// defaultBuffer is DuckDB's own streaming_buffer_size.
	defaultBuffer = 1_000_000
)

// widestBatch estimates the most that values of variable width take in one batch of a query.
func widestBatch(t *Translated, sources []*Source) (size limit.Bytes) {
	for _, scan := range t.Scans {
		s := sources[scan.Relation]
		if s.Widest == nil {
			continue
		}
		for _, c := range scan.Columns {
			rows, bytes := s.Widest(c)
			if len(t.Scans) > 1 && rows > 0 { // A join may fill a batch with copies of a few rows.
				bytes = bytes * maxBatchRows / rows
			}
			if before := s.Columns[c].Before; rows == 0 && before != nil { // No row has been stored since the column was added.
				bytes = int64(len(*before)) * maxBatchRows
			}
			size += limit.Bytes(bytes)
		}
	}
	return size
}

// reserveBatches reserves the memory for a query's batches until release is called. All queries together get as much again as the memory limit.
func (e *Engine) reserveBatches(ctx context.Context, batch limit.Bytes) (release func(), _ error) {
	if batch <= narrowBatch {
		return func() {}, nil
	}
	threads, all := limit.Bytes(e.options.Threads), e.options.MemoryLimit
	need := max(batch*(threads+resultCopies), min(threads*threadPages, all))
	if need > all {
		return nil, &Unsupported{Reason: "the rows are too wide for its memory"}
	}
	patient, cancel := context.WithTimeout(ctx, admitPatience)
	defer cancel()
	switch err := e.batches.Acquire(patient, int64(need)); {
	case err == nil:
		return func() { e.batches.Release(int64(need)) }, nil
	case ctx.Err() != nil:
		return nil, canceled(ctx)
	}
	return nil, errMemoryInUse
}

// fitWidth adapts a query to the size of its batches.
func (e *Engine) fitWidth(q *wire.Query, batch limit.Bytes) {
	q.ResultBuffer = int64(min(e.options.MemoryLimit/bufferShare*countedBatch/max(batch, 1), defaultBuffer))
	// The column cache takes all values for narrow, and its load of wide ones would leave the queries no memory.
	if batch > max(narrowBatch, e.options.ColumnCache/loadedBatches) {
		for i := range q.Relations {
			q.Relations[i].ID = 0 // The columns of a relation without an id are not cached.
		}
	}
}

// MemoryLimit is Options.MemoryLimit, or its default.
func (e *Engine) MemoryLimit() limit.Bytes { return e.options.MemoryLimit }
