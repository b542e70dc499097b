package route

import (
	"context"
	"errors"
	"sync"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/exec"
)

// Rows are the rows of a running query. Closing them releases what it reads.
type Rows struct {
	rows    exec.Rows
	src     *source
	engine  string
	at      log.Position
	profile *exec.Profile // nil unless the query runs for EXPLAIN ANALYZE
	// direct is DuckDB's result if its batches are the query's, or nil.
	direct *duck.Rows
	// prefetched says that the first batch has been read in advance. The next call of Next returns first and firstErr.
	prefetched bool
	first      []row.Row
	firstErr   error
	// batchBytes is the memory charged for the last batch. memoryErr is set if a batch did not fit in memory, and every later call of Next
	// returns it.
	batchBytes limit.Bytes
	memoryErr  error
}

// ReuseRows says that the caller keeps no row beyond the next call of Next.
func (r *Rows) ReuseRows() {
	if r.direct != nil {
		r.direct.Reuses = true
	}
}

// Next returns the next batch, which is valid until the next call, or io.EOF.
func (r *Rows) Next(context.Context) ([]row.Row, error) {
	if r.prefetched {
		r.prefetched = false
		return r.first, r.firstErr
	}
	if r.memoryErr != nil {
		return nil, r.memoryErr
	}
	batch, err := r.rows.Next()
	size := limit.Bytes(0)
	for _, one := range batch {
		size += limit.Bytes(one.Bytes())
	}
	r.memoryErr = r.src.frame.results.resize(&r.batchBytes, size)
	if r.memoryErr != nil {
		r.release()
		return nil, r.memoryErr
	}
	return batch, err
}

// release frees the query's memory after a batch has exceeded the memory limit. It does not wait for Close, because the client may keep its
// failed transaction open.
func (r *Rows) release() {
	_ = r.src.frame.results.resize(&r.batchBytes, 0) // Shrinking cannot fail.
	_ = r.rows.Close()                               // The caller reports the memory error instead.
	r.rows = nil
}

// Answered returns the name of the executor that runs the query, and the Position of the snapshot that it reads. The Position is zero if the
// query reads the newest rows of tables.
func (r *Rows) Answered() (engine string, at log.Position) { return r.engine, r.at }

// Close ends the query.
func (r *Rows) Close() error {
	if r.rows == nil {
		return r.src.close()
	}
	return errors.Join(r.src.frame.results.resize(&r.batchBytes, 0), r.rows.Close(), r.src.close())
}

// guaranteedResultBytes returns how much memory a session's open results may hold even when the pool is exhausted, so that an ordinary
// statement is not refused. Enough sessions could use up any amount of memory that way. So the allowance shrinks to the size of two ordinary
// batches once the memory in use exceeds twice the pool's size.
func guaranteedResultBytes(pool *limit.Pool) limit.Bytes {
	if pool != nil && pool.Used() > 2*pool.Size {
		return 256 * limit.KiB
	}
	return limit.MiB
}

// openResults accounts for the memory of the row batches that one session's cursors and portals hold. That memory needs a limit, because a
// client can open any number of them.
type openResults struct {
	mu struct {
		sync.Mutex
		memory limit.Account
	}
}

// resize sets *held, the size of one result's batch, to size. It fails with 53200 if the open results hold too much.
func (o *openResults) resize(held *limit.Bytes, size limit.Bytes) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	memory := &o.mu.memory
	others := memory.Work() - *held
	*held = size
	memory.SetWork(others + size)
	if size > 0 && others+size > guaranteedResultBytes(memory.Pool) && memory.Pool.Overdrawn(size) {
		return memory.Pool.Exhausted("keeping the cursors and portals of this session open", others+size)
	}
	return nil
}
