package session

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// catchUp waits for the records that a Kafka cluster has acknowledged: all of them with miracledb.read = latest, and otherwise those of
// the table that a statement changes.
func (s *Session) catchUp(ctx context.Context, p plan.Statement) error {
	if _, shared := s.db.o.Log.(log.SharedLog); !shared {
		return nil
	}
	var target *catalog.Relation
	switch st := p.(type) {
	case plan.Modification:
		target = st.Target()
	case *plan.Truncate, *plan.Refresh:
		return s.db.o.Sequencer.CatchUp(ctx)
	case *plan.Select, *plan.Copy, *plan.DeclareCursor:
	default:
		return nil
	}
	if s.settings.Value("miracledb.read") == "latest" {
		return s.db.o.Sequencer.CatchUp(ctx)
	}
	if target == nil || target.Kind != catalog.Table || target.Topic.IsZero() {
		return nil
	}
	return s.db.o.Sequencer.CatchUp(ctx, target.Topic)
}

// boundCommit applies statement_timeout to a commit over a Kafka cluster, which may be down for any time. An implicit commit runs after
// its statement's own timer has stopped.
func (s *Session) boundCommit(ctx context.Context) (context.Context, context.CancelFunc) {
	d := s.settings.Milliseconds("statement_timeout")
	if _, shared := s.db.o.Log.(log.SharedLog); !shared || d <= 0 {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, d, errs.SQL(codes.QueryCanceled, "canceling statement due to statement timeout"))
}
