package view

import (
	"context"
	"errors"
	"io"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// This file runs a view's query over all rows of its inputs, as opposed to their changes. view.compute builds the state of an empty circuit
// (the view's incremental operators) and yields the result, and compare also subtracts the stored rows from that result. query runs in each
// step of a view that has no incremental form. All three read the inputs through a viewstore.Reading, which shows them as of one Position.

// read calls fn with all relations as of the end of the step t. The step's snapshot lacks the task's own view, whose rows are read through
// the parameter own instead. Only a view that ends its wait (waiting.go) reads in a step without a snapshot, and has not yet written in it.
func (k *Task) read(t *Step, own heap.Reader, fn func(*viewstore.Reading)) error {
	if t.Version == nil {
		err := viewstore.ReadPast(&k.o.Options, k.catalog, t.To, t.Frame.Moment.Now, func(r *viewstore.Reading) error {
			fn(r)
			return nil
		})
		if errors.Is(err, viewstore.ErrPastLost) {
			k.v.stepErr, k.pause.Waits = err, false
			return nil
		}
		return err
	}
	columns, err := k.o.Columnar.DerivedSnapshot()
	if err != nil {
		return err
	}
	at, self := t.Version.Value, k.v.rel.ID
	r := viewstore.ReadingOf(at)
	// In a replay, the tables may be past the step's end and be read through undo records (Undone). The other stores may be past it too (Ahead).
	r.Undone, r.Ahead = t.To.Less(k.o.TablesAt), t.Frame.Past
	r.RowsOf = func(id delta.RelationID) heap.Reader {
		if id == self {
			return own
		}
		return at.View(id).Rows()
	}
	r.ColumnsOf = func(id delta.RelationID) (*columnar.Relation, bool) {
		if id == self {
			return columns.Relation(id)
		}
		return at.ColumnSnapshot(id).Relation(id)
	}
	fn(r)
	return columns.Close()
}

// compute builds the state of the view's empty circuit from all rows of its inputs, and passes the resulting rows to yield in batches. A
// batch is valid only during the call. This is the only place where a view is computed from its inputs: backfills, recovery and
// verification all use it.
func (v *view) compute(ctx context.Context, from *viewstore.Reading, yield func(delta.Delta) error) error {
	// The expected number of input rows lets the view's status show the progress.
	for _, id := range v.program.Unread() {
		if d := v.drafts[id]; d != nil {
			v.stats.total.Add(d.estimateRows(v.o, from))
		} else {
			v.stats.total.Add(v.o.estimateRows(from, id))
		}
	}
	if v.task != nil && v.role == serving {
		v.task.checkHeld(from)
	}
	// The computation reports every row on which the query fails (every fault) again, so its faults replace the buffered and the stored ones.
	v.faults.close()
	v.reading = from
	v.faults.replacesStored = true
	defer func() { v.reading = nil }()
	read := func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		counted := func(b processors.Batch) error {
			defer v.stats.read.Add(int64(b.Len()))
			return yield(b)
		}
		if d := v.drafts[id]; d != nil {
			return d.scan(ctx, v.o, from, columns, counted)
		}
		return from.ScanInput(ctx, id, columns, v.o.PieceRows(), v.o.PieceBytes(), counted)
	}
	v.setMoment(ivm.Moment{Now: from.Now, Ahead: v.role == backfilling, AwaitsCorrection: v.awaitsCorrection()})
	err := v.runGuarded(ctx, func(ctx context.Context) error {
		return v.program.Fill(ctx, from.At, read, func(b processors.Batch) error {
			return viewstore.SplitIntoPieces(ctx, &v.o.Options, delta.Delta{Relation: v.rel.ID, To: from.At, Rows: b.Rows, Weights: b.Weights}, yield)
		})
	})
	v.updateAccount()
	if err == nil {
		v.start()
	}
	v.stateVersion++
	return err
}

// compare computes the view, and sets v.pending to the result minus the stored rows.
func (v *view) compare(ctx context.Context, from *viewstore.Reading) error {
	v.pending = v.newDifference()
	if err := v.compute(ctx, from, v.pending.AddResult); err != nil {
		return err
	}
	return v.pending.Subtract(ctx, from)
}

// estimateRows estimates the number of rows of a relation.
func (o *Env) estimateRows(in *viewstore.Reading, id delta.RelationID) int64 {
	if r, ok := in.ColumnsOf(id); ok {
		return r.Rows
	}
	return o.Tables.Stats(id).Rows + o.Views.Stats(id).Rows
}

// query runs the whole query of a view that has no incremental form.
func (v *view) query(ctx context.Context, node plan.Node, at log.Position, yield func(row.Row) error) (err error) {
	if v.reading == nil {
		return errs.New(errs.Internal, "a view's query was run outside a tick, at %v", at)
	}
	now := v.reading.Now
	prepared, err := exec.Prepare(viewstore.RemoveDroppedIndexes(node, v.reading))
	if err != nil {
		return err
	}
	options := ivm.RunOptions(ctx)
	// In a cluster, a query whose result depends on the order of a hash table must not spill to disk. Spilling changes that order, and does
	// so differently on each member.
	if !v.o.Replicated || !ivm.ShowsHashOrder(node) {
		options.Spill = v.spillTerms()
	}
	rows, err := prepared.Run(ctx, v.reading, v.program.Settings().At(now), options)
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

func (v *view) newDifference() *viewstore.Difference {
	return viewstore.NewDifference(&v.o.Options, v.rel, v.temporarySpace())
}
