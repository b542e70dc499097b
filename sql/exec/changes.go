package exec

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// ChangeSource is a Source that also returns the rows of the SQL function changes(). args are the function's arguments, indexed by
// constants such as plan.ChangesRelation.
type ChangeSource interface {
	Changes(ctx context.Context, args row.Row, columns []row.Type) (Iterator, error)
}

// changesOp is changes() in FROM.
type changesOp struct {
	args    []expr.Evaluator
	columns []row.Type
}

func (op *changesOp) open(x *execution) (cursor, error) {
	src, ok := x.src.(ChangeSource)
	if !ok {
		return nil, errs.SQL(codes.FeatureNotSupported, "changes() cannot be read here")
	}
	args, err := evalRow(x.ectx, op.args, nil)
	if err != nil {
		return nil, err
	}
	it, err := src.Changes(x.ctx, args, op.columns)
	if err != nil {
		return nil, err
	}
	return changesCursor{it}, nil
}

type changesCursor struct{ it Iterator }

func (c changesCursor) next() ([]row.Row, error) { return c.it.Next() }

func (c changesCursor) close() { _ = c.it.Close() }
