package maintain

import (
	"context"
	"errors"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// A replay computes a new or replaced view in the tick of its definition, as the first run did. A later tick would not do: a view that
// keeps its rows would miss the events in between, and a final view or a temporal join would get other rows. The stores may be anywhere
// after a crash, so each is read as of that tick:
//
//   - The heap of tables may be ahead, and is read through its undo records.
//   - The column store may be ahead, and its later events are left out.
//   - The views that the view reads may be ahead, and are read through their undo records, or without the later entries of their journals.
//   - The view's own rows are behind the tick, and are written as usual; or they have the tick, and only the circuit is filled.
//
// Streams and append-only views do not expire between such a definition and the checkpoint that follows it.

// scanEarlierEvents is scan for a stream of which the column store has events from after the reading's Position.
func (r *reading) scanEarlierEvents(ctx context.Context, rel *catalog.Relation, columns []int, size int, yield func(processors.Batch) error) error {
	of, ok := r.columnsOf(rel.ID)
	if !ok {
		return nil
	}
	schema := rel.RowSchema()
	whole, picked := make(row.Row, len(schema.Columns)), schema
	if columns != nil {
		picked = &row.Schema{Columns: pick(nil, schema.Columns, columns)}
	}
	b := row.NewBuilder(nil, picked)
	defer b.Release()
	flush := func() error {
		piece := processors.Batch{Rows: b.NewRecord()}
		defer piece.Release()
		return yield(piece)
	}
	err := of.RowsAt(ctx, r.at, func(_ columnar.Origin, rec arrow.Record, i int) error {
		event := peek(rec, i, schema, whole)
		if columns != nil {
			event = pick(nil, event, columns)
		}
		b.AppendRow(event)
		if b.Len() < size {
			return nil
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return flush()
}

// isDefinedIn reports whether a step has emptied the circuit of the view, and can fill it again even if the step is not readable.
func (k *task) isDefinedIn(t *step) bool {
	v := k.v
	return !v.synced && v.broken == nil && !v.isRecomputed() && v.agreed == t.To && t.version != nil
}

// refill fills the circuit of a view whose rows the heap has for the step. If they are not the rows that the circuit gives, as after a
// computation that has failed, or if the view has stopped later, the view has lost its state.
func (k *task) refill(ctx context.Context, t *step) error {
	v := k.v
	lost, err := k.o.Views.WasLost(v.rel.ID, t.To)
	if err != nil {
		return err
	}
	if lost {
		k.open(v.rel)
		return nil
	}
	rows, err := k.snapshotRows(t, t.version.Value)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	if err := t.prepare(ctx, v, t.version.Value); err != nil {
		return k.fail(ctx, err)
	}
	var agrees bool
	err = k.read(t, rows, func(from *reading) {
		v.failed = errs.Guard(func() (err error) {
			agrees, err = k.agreesWithStored(ctx, t, from)
			return err
		})
	})
	switch {
	case err != nil:
		return err
	case v.failed != nil:
		return k.failFill(ctx, v.failed)
	case agrees:
		t.noteFilled(v, false)
	default:
		k.open(v.rel)
	}
	return nil
}

// failFill is fail for the computation of a view. One that a replay cannot compute in the past is computed at the next readable step.
func (k *task) failFill(ctx context.Context, err error) error {
	if !errors.Is(err, errPastLost) {
		return k.fail(ctx, err)
	}
	k.open(k.v.rel)
	return nil
}

// agreesWithStored fills the view's circuit, and reports whether the stored rows need no change.
func (k *task) agreesWithStored(ctx context.Context, t *step, from *reading) (bool, error) {
	v := k.v
	if v.rel.AppendOnly {
		result := v.newSequence()
		defer result.close()
		replace, err := k.computeStream(ctx, t, from, result)
		return !replace && result.rows == result.stored.GetCardinality(), err
	}
	defer func() {
		v.pending.close()
		v.pending = nil
	}()
	if err := k.recompute(ctx, t, from); err != nil {
		return false, err
	}
	return v.pending.isEmpty()
}
