package ivm

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file runs the row executor over more rows than memory holds: those of a large group (subplan.stream), or the whole query of a recomputed
// view (queryOf). Both hand over their results through streamResult. A large group is read in several batches, so the file also finds the plans
// whose errors depend on that division (dependsOnBatches).

// UseSpill lets the row executor write temporary files for the view. The function terms returns the options for such files, and is called for
// each computation that may spill. The Limit in those options also bounds the size of the computation's result.
func (p *Program) UseSpill(terms func() exec.Spill) { p.timed.spill = terms }

func (t *timedCircuit) spillOptions() exec.Spill {
	if t.spill == nil {
		return exec.Spill{}
	}
	return t.spill()
}

var errResultTooLarge = errs.SQL(codes.OutOfMemory, "out of memory: one computation of the view has far more rows than its inputs, and than memory holds").
	WithHint("Check that every join has its condition and that every recursive query ends, or start the server with a larger --memory.")

// explainSpillLimit replaces the error for exec.Spill.Limit, which names a setting that views do not have.
func explainSpillLimit(err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.ConfigurationLimitExceeded {
		return errResultTooLarge
	}
	return err
}

// resultRows and resultBytes bound how much of a large result is handed over at a time.
const resultRows, resultBytes = 1024, 256 << 10

// streamResult runs compute, collects the rows that it passes to add into Arrow records of bounded size, and calls yield with each record. It
// fails if the whole result exceeds terms.Limit.
func streamResult(schema *row.Schema, terms exec.Spill, yield func(arrow.Record) error, compute func(add func(row.Row) error) error) error {
	b := row.NewBuilder(nil, schema)
	defer b.Release()
	var total, flushed int64
	flush := func() error {
		if terms.Limit > 0 && total > int64(terms.Limit) {
			return errResultTooLarge
		}
		flushed = total
		rec := b.NewRecord()
		defer rec.Release()
		return yield(rec)
	}
	err := compute(func(r row.Row) error {
		b.AppendRow(r)
		total += r.Bytes()
		if b.Len() < resultRows && total-flushed < resultBytes {
			return nil
		}
		return flush()
	})
	if err != nil {
		return explainSpillLimit(stopOnRunaway(err))
	}
	return flush()
}

func (t *timedCircuit) queryOf(node plan.Node, q Query, schema *row.Schema) op.Query {
	return func(ctx context.Context, at delta.Position, yield func(arrow.Record) error) error {
		return streamResult(schema, t.spillOptions(), yield, func(add func(row.Row) error) error { return q(ctx, node, at, add) })
	}
}

// stream implements op.StreamFunc: it runs the plan over one group that may be larger than memory.
//
// A result is retracted by computing it again, so it must not depend on whether the executor spills. That holds for windows, patterns and
// gap filling, whose sorts are stable. Spilling would reorder the rows of a subquery's joins and aggregates, so it is turned off for a plan
// with several inputs.
func (p *subplan) stream(ctx context.Context, in []iter.Seq[arrow.Record], yield func(arrow.Record) error) error {
	terms := p.timed.spillOptions()
	if len(in) > 1 {
		terms = exec.Spill{Limit: terms.Limit}
	}
	source := &streamSource{plan: p, records: in, open: map[*streamedRows]bool{}}
	shown := make(row.Row, len(p.outputColumns))
	defer source.close()
	return streamResult(p.output, terms, yield, func(add func(row.Row) error) error {
		return p.each(ctx, source, terms, func(rows []row.Row) error {
			for _, r := range rows {
				for i, col := range p.outputColumns {
					shown[i] = r[col]
				}
				if err := add(shown); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// demand says how much of a plan node's output its parent reads.
type demand uint8

const (
	// allRows means that the parent reads the output to its end.
	allRows demand = iota
	// firstRows means that the reader may stop early, as LIMIT does, and that no expression can fail on the unread rows of the last batch.
	firstRows
	// firstBatches means that the reader may stop early, and that an expression may fail on the unread rows of the last batch.
	firstBatches
)

// dependsOnBatches reports whether a plan may fail or succeed depending on how its scans divide their rows into batches. For example, EXISTS
// stops at the first row, but a division below it is evaluated for the whole first batch. read says how much of n's output is read.
func dependsOnBatches(n plan.Node, read demand) bool {
	// The switch turns read into the demand that n makes of its inputs. Aggregates, sorts and windows read all rows before they return one.
	switch n.(type) {
	case *plan.Scan:
		return read == firstBatches
	case *plan.Aggregate, *plan.Sort, *plan.Window:
		read = allRows
	case *plan.Limit:
		read = max(read, firstRows)
	case *plan.Filter, *plan.Project:
		if read == firstRows && slices.ContainsFunc(plan.Exprs(n), computesValues) {
			read = firstBatches
		}
	// Any other node is assumed both to stop early and to be able to fail.
	default:
		read = firstBatches
	}
	for i, in := range inputsOf(n) {
		if i >= len(n.Inputs()) { // inputsOf lists the node's subqueries after its inputs, and a subquery may be read only in part.
			read = firstRows
		}
		if dependsOnBatches(in, read) {
			return true
		}
	}
	return false
}

// computesValues reports whether an expression does more than compare scalar columns and constants.
func computesValues(e expr.Expr) (computes bool) {
	expr.Walk(e, func(e expr.Expr) bool {
		switch e.(type) {
		case *expr.Column, *expr.Const, *expr.And, *expr.Or, *expr.Not, *expr.IsNull:
		default:
			call := expr.CallOf(e, "=", "<>", "<", "<=", ">", ">=")
			computes = computes || call == nil || slices.Contains([]row.Kind{row.KindList, row.KindRecord}, row.KindOf(call.Args[0].Type().OID))
		}
		return !computes
	})
	return computes
}

// streamSource is the exec.Source from which the row executor reads a group that may be larger than memory, one Arrow record at a time.
type streamSource struct {
	groupSource
	plan    *subplan
	records []iter.Seq[arrow.Record]
	open    map[*streamedRows]bool
}

// Scan implements exec.Source.
func (s *streamSource) Scan(_ context.Context, r *exec.ScanRequest) (exec.Iterator, error) {
	rows := &streamedRows{source: s, input: s.plan.inputs[r.Relation.ID]}
	rows.next, rows.stop = iter.Pull(s.records[r.Relation.ID])
	s.open[rows] = true
	return rows, nil
}

// close ends the scans that a failure has left open, each of which has a goroutine.
func (s *streamSource) close() {
	for rows := range s.open {
		rows.stop()
	}
}

type streamedRows struct {
	source *streamSource
	input  *subplanInput
	next   func() (arrow.Record, bool)
	stop   func()
}

func (r *streamedRows) Next() ([]row.Row, error) {
	rec, ok := r.next()
	if !ok {
		return nil, nil
	}
	return r.input.rowsOf(rec), nil
}

func (r *streamedRows) Close() error {
	r.stop()
	delete(r.source.open, r)
	return nil
}
