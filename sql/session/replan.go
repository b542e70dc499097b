package session

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

var errStalePlan = errors.New("the catalog has changed since the statement was planned")

// executeCurrent is execute that plans a definition again when the catalog changes before its lock is granted. The first plan would
// miss what has come to depend on its relations meanwhile.
func (s *Session) executeCurrent(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	switch p.plan.(type) {
	case *plan.Drop, *plan.Alter, *plan.CreateRelation, *plan.CreateIndex, *plan.AlterType: // these change nothing before they call define
		s.unlocked = p
	}
	r, err := s.execute(ctx, p, args)
	if s.unlocked = nil; err != errStalePlan {
		return r, err
	}
	if p, err = s.prepare(ctx, p.statement, p.params); err != nil {
		return nil, err
	}
	if err := s.tx.Fits(p.catalog); err != nil {
		return nil, err
	}
	return s.execute(ctx, p, args)
}
