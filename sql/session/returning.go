package session

import (
	"context"
	"io"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
)

// spooledBatch is the approximate size of the batches that spooledRows.Next returns.
const spooledBatch = limit.MiB

// returningRows collects the rows of a RETURNING clause, which the client gets only after the statement's last write. The rows may overflow to
// a temporary file, so the statement must defer a call of discard.
type returningRows struct {
	s          *frame
	evaluators []expr.Evaluator
	w          *writer
	rows       spooledRows
}

// add evaluates RETURNING for a written row and stores the outcome. It does nothing if the statement has no RETURNING.
func (r *returningRows) add(in row.Row) error {
	if r.evaluators == nil {
		return nil
	}
	out := make(row.Row, len(r.evaluators))
	for i, f := range r.evaluators {
		v, err := f(r.w.ectx, in)
		if err != nil {
			return err
		}
		out[i] = v
	}
	if r.rows.spool == nil {
		r.rows.spool = exec.NewSpool(cursorMemory, r.s.db.o.Memory, r.s.reader.Spill())
	}
	r.rows.count++
	return r.rows.spool.Add(out)
}

// discard frees the collected rows. It does nothing after the method result has handed them over.
func (r *returningRows) discard() { _ = r.rows.Close() }

// result returns the statement's result, which becomes the owner of the collected rows.
func (r *returningRows) result(p *prepared, tag string) *result {
	res := &result{tag: tag, columns: p.columns}
	if r.evaluators != nil {
		res.rows, r.rows = new(r.rows), spooledRows{}
	}
	return res
}

// spooledRows implements batches for the count rows of a spool, a row buffer that overflows to disk. The zero value has no rows.
type spooledRows struct {
	spool       *exec.Spool
	count, next int64
}

func (s *spooledRows) Next(context.Context) (batch []row.Row, _ error) {
	if s.next == s.count {
		return nil, io.EOF
	}
	for size := int64(0); s.next < s.count && size < int64(spooledBatch); s.next++ {
		r, err := s.spool.At(s.next)
		if err != nil {
			return nil, err
		}
		batch = append(batch, r)
		size += r.Bytes()
	}
	return batch, nil
}

func (s *spooledRows) Close() error {
	if s.spool != nil {
		s.spool.Close()
	}
	*s = spooledRows{}
	return nil
}
