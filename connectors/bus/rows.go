package bus

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/views/catalog"
)

// rowsBytes replaces batchBytes for Rows, because each open cursor keeps a batch.
const rowsBytes = 32 << 10

// Rows gives the events of one relation as the rows of SQL's changes(): token, operation, the row's columns, the row before an update,
// and the hidden columns of a stream.
type Rows struct {
	*Subscription
	shape  *feed.Shape
	before *jsonrow.Encoder
	hidden []int
	// owesToken says that a snapshot was asked for, and no row has been returned.
	owesToken bool
}

// emptyOp marks the row that stands for a snapshot without rows. It has only a token.
const emptyOp = "empty"

// Rows subscribes to the changes of a relation after a token or, if the token is empty, from the present on. columns are the types that the
// statement expects.
func (b *Bus) Rows(ctx context.Context, rel *catalog.Relation, token string, snapshot bool, columns []row.Type) (_ *Rows, err error) {
	shape, hidden := feed.ShapeOf(rel), rel.SystemColumns()
	if !slices.EqualFunc(shape.Schema.Columns, columns[2:len(columns)-1-len(hidden)], func(c row.Column, t row.Type) bool { return c.Type.Same(t) }) {
		return nil, redefined(rel)
	}
	source := Source{Relation: rel.ID, Now: token == "", Exact: true, HoldsRows: snapshot || feed.HoldsRows(token), From: feed.Place{Snapshot: snapshot}}
	if token != "" {
		if source.From, err = b.Feed.Resume(ctx, rel, token); err != nil {
			return nil, withState(err)
		}
	}
	s, err := b.Subscribe(ctx, source)
	return &Rows{s, shape, jsonrow.NewEncoder(shape.Schema), hidden, source.From.Snapshot}, err
}

// Next returns the next rows; none when all up to Position are read.
func (r *Rows) Next(ctx context.Context) ([]row.Row, error) {
	events, err := r.next(rowsBytes)
	if err != nil {
		return nil, withState(err)
	}
	if len(events) > 0 && (!events[0].Shape.SameColumns(r.shape) || relabeled(events[0].Shape, r.shape)) {
		return nil, redefined(r.shape.Relation)
	}
	mark, empty := r.bus.Feed.MarkOf(r.shape.Relation, r.sources[0].HoldsRows), r.owesToken && len(events) == 0
	r.owesToken = false
	if empty {
		nulls := slices.Repeat(row.Row{row.Null}, len(r.shape.Schema.Columns)+1+len(r.hidden))
		return []row.Row{append(row.Row{row.NewText(r.at.String() + mark), row.NewText(emptyOp)}, nulls...)}, ctx.Err()
	}
	rows := make([]row.Row, len(events))
	for i, e := range events {
		token, before := row.Null, row.Null
		if !e.Resume.Snapshot {
			token = row.NewText(e.Resume.After.String() + mark)
		}
		if e.Op == feed.Update {
			before = row.NewText(string(r.before.AppendJSON(nil, e.Before)))
		}
		rows[i] = slices.Concat(row.Row{token, row.NewText(string(e.Op))}, e.Row(), row.Row{before})
		for _, column := range r.hidden {
			rows[i] = append(rows[i], e.Stored[column])
		}
	}
	return rows, ctx.Err()
}

func redefined(rel *catalog.Relation) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "the columns of %q have changed", rel.Name).WithHint("Call changes() again with the last token.")
}

// withState gives the errors about tokens their SQLSTATE.
func withState(err error) error {
	switch errs.KindOf(err) {
	case errs.Invalid:
		return errs.SQL(codes.InvalidParameterValue, "%v", err)
	case errs.NotFound:
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "the changes since this token are no longer kept").WithDetail("%v", err).
			WithHint("Begin again with snapshot => true and without a token.")
	}
	return err
}

// relabeled reports whether a label of an enum column has been renamed between two shapes. The statement has its types from then.
func relabeled(now, then *feed.Shape) bool {
	var is, was []row.Type
	for i, c := range then.Schema.Columns {
		is, was = now.Schema.Columns[i].Type.AppendEnums(is), c.Type.AppendEnums(was)
	}
	return !slices.EqualFunc(is, was, func(a, b row.Type) bool { return a.Enum() == nil || b.Enum() == nil || !a.Enum().Renames(b.Enum()) })
}
