package route

import (
	"context"
	"errors"
	"sync"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/exec"
)

// Rows are the rows of a running query. Closing them releases what it reads.
type Rows struct {
	rows    exec.Rows
	src     *source
	engine  string
	at      log.Position
	profile *exec.Profile // nil unless the query runs for EXPLAIN ANALYZE
	// prefetched says that the first batch has been read in advance. The next call of Next returns first and firstErr.
	prefetched bool
	first      []row.Row
	firstErr   error
	// batchBytes is the size of the last batch. memoryErr says that there was no room for it, so the rows cannot continue.
	batchBytes limit.Bytes
	memoryErr  error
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

// release frees the batch that was refused, because the client may keep its failed transaction open.
func (r *Rows) release() {
	_ = r.src.frame.results.resize(&r.batchBytes, 0) // Shrinking cannot fail.
	_ = r.rows.Close()                               // The refusal is the error to report.
	r.rows = nil
}

// Answered returns the name of the executor, and the Position of the version that it reads. That is zero for the newest rows of tables.
func (r *Rows) Answered() (engine string, at log.Position) { return r.engine, r.at }

// Close ends the query.
func (r *Rows) Close() error {
	if r.rows == nil {
		return r.src.close()
	}
	return errors.Join(r.src.frame.results.resize(&r.batchBytes, 0), r.rows.Close(), r.src.close())
}

// guaranteedResultBytes returns how much a session's open results may hold even when memory is short, so that an ordinary statement is not refused.
// Enough sessions could exhaust any memory that way, so the allowance shrinks to two ordinary batches once twice the pool's size is in use.
func guaranteedResultBytes(pool *limit.Pool) limit.Bytes {
	if pool != nil && pool.Used() > 2*pool.Size {
		return 256 * limit.KiB
	}
	return limit.MiB
}

// openResults counts the batches that the cursors and portals of one session hold. A client decides how many of them there are.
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
