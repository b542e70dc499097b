package session

import (
	"context"
	"slices"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file connects writing statements with their triggers (triggers.go). It runs the statement-level triggers around a write, and
// performs a write to a view through the view's INSTEAD OF triggers.

func assignedColumns(list []plan.SetColumn) (columns []int) {
	for _, set := range list {
		columns = append(columns, set.Column)
	}
	return columns
}

// eventsOf returns the trigger events (insert, update, delete) that a statement may cause on its target, and the columns that it may update.
func eventsOf(st plan.Statement) (events catalog.Event, assigned []int) {
	switch st := st.(type) {
	case *plan.Insert:
		if st.Conflict != nil && !st.Conflict.Nothing {
			return catalog.OnInsert | catalog.OnUpdate, assignedColumns(st.Conflict.Set)
		}
	case *plan.Update:
		return catalog.OnUpdate, assignedColumns(st.Set)
	case *plan.Delete:
		return catalog.OnDelete, nil
	case *plan.Merge:
		for _, action := range st.Actions {
			events |= [...]catalog.Event{plan.MergeInsert: catalog.OnInsert, plan.MergeUpdate: catalog.OnUpdate, plan.MergeDelete: catalog.OnDelete}[action.Do]
			if action.Do == plan.MergeUpdate {
				assigned = append(assigned, assignedColumns(action.Set)...)
			}
		}
		return events, assigned
	}
	return catalog.OnInsert, nil
}

// fireBeforeStatement runs the statement-level BEFORE triggers, at the start of each attempt of a statement that changes rows.
func (s *frame) fireBeforeStatement(w *writer, st plan.Statement) (err error) {
	if s.triggers == nil {
		return nil
	}
	// w.Fire only makes w run triggers from now on, and w.Announce runs the statement-level BEFORE triggers. A restart counts the skipped rows again.
	w.Fire(s.triggers)
	w.Skipped = 0
	s.routines.writeTargets = append(s.routines.writeTargets, w.Relation)
	events, assigned := eventsOf(st)
	for _, event := range []catalog.Event{catalog.OnInsert, catalog.OnUpdate, catalog.OnDelete} {
		if events&event != 0 && err == nil {
			err = w.Announce(event, assigned)
		}
	}
	return err
}

// endWrites checks the constraints of a whole statement, and runs its AFTER triggers, except for those that are deferred.
func (s *frame) endWrites(ctx context.Context, st *write.Statement) error {
	if s.triggers == nil {
		return st.End(ctx)
	}
	defer s.triggers.reset()
	st.Fire(s.triggers)
	return st.End(ctx)
}

// truncateWithTriggers implements TRUNCATE, including its BEFORE and AFTER triggers.
func (s *frame) truncateWithTriggers(ctx context.Context, st *plan.Truncate) (err error) {
	if s.triggers == nil {
		return s.truncate(ctx, st)
	}
	for i := 0; i < len(st.Tables) && err == nil; i++ {
		err = s.triggers.Announce(st.Tables[i], catalog.OnTruncate, nil)
	}
	if err == nil {
		err = s.truncate(ctx, st)
	}
	for i := 0; i < len(st.Tables) && err == nil; i++ {
		err = s.triggers.Conclude(st.Tables[i], catalog.OnTruncate)
	}
	if err != nil {
		return err
	}
	return s.triggers.finish()
}

// compileViewWrite compiles a statement whose target is a view. For an UPDATE, c.set computes the assigned columns.
func compileViewWrite(m plan.Modification) (c *compiledWrite, err error) {
	c = &compiledWrite{}
	switch st := m.(type) {
	case *plan.Insert:
		if st.Conflict == nil {
			return c, c.compileSource(st.With, st.Source, st.Returning)
		}
	case *plan.Update:
		// The subqueries of SET become further columns of the source query.
		source, sets := projectSetSubqueries(st.Source, st.Set)
		c.set, err = expr.CompileAll(sets)
		if st.CurrentOf == "" {
			if err != nil {
				return c, err
			}
			return c, c.compileSource(st.With, source, st.Returning)
		}
	case *plan.Delete:
		if st.CurrentOf == "" {
			return c, c.compileSource(st.With, st.Source, st.Returning)
		}
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "MERGE, ON CONFLICT and WHERE CURRENT OF are not supported on a view with INSTEAD OF triggers")
}

// writeView runs an INSERT, UPDATE or DELETE on a view, by passing each row to the view's INSTEAD OF triggers.
func (s *frame) writeView(ctx context.Context, p *prepared, m plan.Modification, args []row.Value) (*result, error) {
	c, err := p.compiled(func() (*compiledWrite, error) { return compileViewWrite(m) })
	if err != nil {
		return nil, err
	}
	view, w := m.Target(), &writer{ectx: s.expression(args)}
	event, assigned := eventsOf(m)
	if err := s.triggers.Announce(view, event, assigned); err != nil {
		return nil, err
	}
	ret := &returningRows{s: s, evaluators: c.returning, w: w}
	width := len(view.Columns)
	tag := m.Tag()
	defer ret.discard()
	n, err := s.withSubqueries(ctx, &c.subqueries, w, args, func() (n int64, err error) {
		err = s.eachSourceRow(ctx, p, c, args, func(in row.Row, _ txn.ReadState) (err error) {
			// For an INSERT, in has the values of the listed columns. For an UPDATE or DELETE, it begins with the view's existing row. out becomes the
			// row that RETURNING sees, and old and next are the trigger's OLD and NEW.
			var old, next row.Row
			out := slices.Clone(in)
			if st, inserts := m.(*plan.Insert); inserts {
				out = make(row.Row, width)
				for i, column := range st.Columns {
					out[column] = in[i]
				}
			} else {
				old = in[:width]
			}
			for i, column := range assigned {
				if out[column], err = c.set[i](w.ectx, in); err != nil {
					return err
				}
			}
			if event != catalog.OnDelete {
				next = out[:width]
			}
			// For a view, Before runs the INSTEAD OF triggers. done is false if one fails or returns NULL, and the row is then not counted.
			if done, err := s.triggers.Before(view, assigned, old, next); !done {
				return err
			}
			n++
			return ret.add(out)
		})
		return n, err
	})
	if err == nil {
		err = s.triggers.Conclude(view, event)
	}
	// With a data-modifying WITH, frame.run fires the AFTER triggers once the whole statement has run.
	if err == nil && !s.hasModifyingCTE {
		err = s.triggers.finish()
	}
	if err != nil {
		return nil, err
	}
	if event == catalog.OnInsert {
		// PostgreSQL's tag is "INSERT oid count", and the OID is always 0.
		tag += " 0"
	}
	return ret.result(p, tag+" "+strconv.FormatInt(n, 10)), nil
}

// isObserved reports whether a trigger or a user-defined function in a column default may notice which rows have been inserted so far. Each row
// must then be inserted before the next is computed.
func (l *loader) isObserved() bool {
	for i, computed := range l.defaults {
		if computed != nil && catalog.CalledIn(l.w.Relation.Columns[i].Default) != nil {
			return true
		}
	}
	return l.w.ObservesInserts()
}

// insertOne inserts one row at once instead of adding it to a batch.
func (l *loader) insertOne(ctx context.Context, in row.Row) error {
	r, err := l.w.assemble(l.columns, l.defaults, in)
	if err != nil {
		return err
	}
	skipped := l.w.Skipped
	if _, err = l.w.Insert(ctx, r, nil); err == nil {
		l.inserted, l.skipped = l.inserted+1, l.skipped+l.w.Skipped-skipped
	}
	return err
}
