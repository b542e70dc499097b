package maintain

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// query runs the whole query of a view that has no incremental form.
func (v *view) query(ctx context.Context, node plan.Node, at log.Position, yield func(row.Row) error) (err error) {
	if v.reading == nil {
		return errs.New(errs.Internal, "a view's query was run outside a tick, at %v", at)
	}
	now := v.reading.now
	prepared, err := exec.Prepare(removeDroppedIndexes(node, v.reading))
	if err != nil {
		return err
	}
	rows, err := prepared.Run(ctx, v.reading, expr.At(now, v.program.Zone()), ivm.RunOptions(ctx))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for {
		batch, err := rows.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		for _, r := range batch {
			if err := yield(r); err != nil {
				return err
			}
		}
	}
}

// Get implements exec.Source.
func (r *reading) Get(ctx context.Context, rel *catalog.Relation, key []row.Value, want []int, lock plan.LockStrength) (row.Row, bool, error) {
	return (&exec.HeapSource{Reader: r.heap(rel)}).Get(ctx, rel, key, want, lock)
}

// queryRows is the number of rows of a stream that the row executor receives at a time.
const queryRows = 4096

// Scan implements exec.Source.
func (r *reading) Scan(ctx context.Context, q *exec.ScanRequest) (exec.Iterator, error) {
	if kind := q.Relation.Kind; kind == catalog.Table || kind == catalog.Rejected || kind == catalog.MaterializedView && (q.Index != nil || !q.Relation.AppendOnly) {
		return (&exec.HeapSource{Reader: r.heap(q.Relation)}).Scan(ctx, q)
	}
	it, schema := &pulled{}, q.Relation.RowSchema()
	it.next, it.stop = iter.Pull(func(yield func([]row.Row) bool) {
		it.err = r.scan(ctx, q.Relation.ID, nil, queryRows, maxPieceBytes, func(b processors.Batch) error {
			if !yield(row.AppendRecord(nil, b.Rows, schema)) {
				return context.Canceled
			}
			return nil
		})
	})
	return it, nil
}

// pulled adapts a scan that pushes its rows to a callback into an exec.Iterator.
type pulled struct {
	next func() ([]row.Row, bool)
	stop func()
	err  error
}

func (p *pulled) Next() ([]row.Row, error) {
	rows, _ := p.next()
	return rows, p.err
}

func (p *pulled) Close() error {
	p.stop()
	return nil
}
