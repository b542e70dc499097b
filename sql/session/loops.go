package session

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file supplies the rows of PL/pgSQL's FOR loops over a query. prefetchingRows serves an ordinary loop, and loopRows serves a loop whose
// body may run COMMIT or ROLLBACK.

// A PL/pgSQL loop over a query fetches firstPrefetch rows before its first iteration, and laterPrefetch rows at a time after those. Volatile
// functions in the query can observe that, so the numbers are PostgreSQL's.
const (
	firstPrefetch = 10
	laterPrefetch = 50
)

// prefetchingRows combines small batches into batches of at least minRows rows. After the first batch, minRows becomes laterPrefetch.
type prefetchingRows struct {
	batches
	minRows int
	ended   bool
}

func (p *prefetchingRows) Next(ctx context.Context) (rows []row.Row, _ error) {
	for !p.ended && len(rows) < p.minRows {
		batch, err := p.batches.Next(ctx)
		p.ended = err == io.EOF
		if err != nil && !p.ended {
			return nil, err
		}
		if rows == nil && len(batch) >= p.minRows {
			return batch, nil
		}
		rows = append(rows, batch...)
	}
	if len(rows) == 0 {
		return nil, io.EOF
	}
	p.minRows = laterPrefetch
	return rows, nil
}

// loopRows are the rows of a PL/pgSQL loop whose body may end the transaction. They are read from the query on demand. Before a COMMIT or
// ROLLBACK, materialize stores the remaining rows in a spool, from which the loop continues.
type loopRows struct {
	query batches
	batch []row.Row
	// spool is nil until materialize has closed the query.
	spool       *exec.Spool
	count, read int64
}

// loopAcrossCommits runs a PL/pgSQL loop whose body, the function each, may end the transaction. A query without side effects is read to its
// end before the first iteration, so that the body may run DDL on the query's tables.
func (h *host) loopAcrossCommits(ctx context.Context, query plan.Node, rows batches, each func(row.Row) error) error {
	r, loop := &h.s.routines, &loopRows{query: rows}
	if query == nil || !exec.HasEffects(query) {
		if err := loop.materialize(ctx, h.s); err != nil {
			return errors.Join(err, loop.Close())
		}
	}
	r.loops = append(r.loops, loop)
	defer func() { r.loops = slices.Delete(r.loops, len(r.loops)-1, len(r.loops)) }()
	return drain(ctx, loop, each)
}

// Next returns the next rows. It copies the query's batch, because a COMMIT in the loop's body makes materialize read further batches, which
// would overwrite the batch that the loop is still using.
func (l *loopRows) Next(ctx context.Context) ([]row.Row, error) {
	if l.spool == nil {
		batch, err := l.query.Next(ctx)
		l.batch = append(l.batch[:0], batch...)
		return l.batch, err
	}
	if l.read == l.count {
		return nil, io.EOF
	}
	r, err := l.spool.At(l.read)
	l.read, l.batch = l.read+1, append(l.batch[:0], r)
	return l.batch, err
}

// materialize stores the remaining rows of the query in a spool and closes the query, so that the loop can continue after the transaction ends.
func (l *loopRows) materialize(ctx context.Context, s *Session) error {
	if l.spool != nil {
		return nil
	}
	l.spool = exec.NewSpool(cursorMemory, nil, s.reader.Spill())
	return drain(ctx, l.query, func(r row.Row) error {
		l.count++
		return l.spool.Add(slices.Clone(r))
	})
}

func (l *loopRows) Close() error {
	if l.spool == nil {
		return l.query.Close()
	}
	l.spool.Close()
	return nil
}
