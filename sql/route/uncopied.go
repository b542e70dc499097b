package route

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// A subscription copies a table in many transactions. Until the first copy or a resync is complete, the table and its views have a part of the source's
// rows, which only a stale read may see.

const (
	// copyWait bounds a query's wait for a copy, which may take hours, or need a lock of the query's transaction.
	copyWait = 10 * time.Second
	copyPoll = 20 * time.Millisecond
)

// findUncopied is Snapshot.FindUncopied, unless the statement may read a part of a table. A subscriber and a new view (Finite) get the other
// rows as changes.
func (s *Frame) findUncopied(snap *catalog.Snapshot, relations []*catalog.Relation) (*catalog.Relation, *catalog.Subscription) {
	table, sub := snap.FindUncopied(relations)
	if table == nil || s.fixedVersion != nil || s.Finite || s.session.Modes().Stale || s.session.Modes().Replicates {
		return nil, nil
	}
	return table, sub
}

// awaitCopies waits until the tables beneath some relations have had their first copy.
func (s *Frame) awaitCopies(ctx context.Context, relations []*catalog.Relation) error {
	for waited := time.Duration(0); ; waited += copyPoll {
		snap := s.o.Catalog.Current()
		switch table, sub := s.findUncopied(snap, relations); {
		case table == nil && waited == 0:
			return nil
		case table == nil:
			s.AdvanceReadPosition(snap.Position())
			return s.awaitTables(ctx, snap.Position())
		case waited >= copyWait || !sub.Enabled || s.txVersion != nil:
			return uncopied(table, sub)
		case !clock.Sleep(ctx, copyPoll):
			return context.Cause(ctx)
		}
	}
}

func uncopied(table *catalog.Relation, sub *catalog.Subscription) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "subscription %q has not copied all rows of table %q", sub.Name, table.Name).
		WithHint("Try again in a new transaction when miracledb_subscriptions shows the table as ready. After SET miracledb.read = stale, a query reads the rows that have arrived.")
}
