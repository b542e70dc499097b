package route

import (
	"context"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// A materialized view over sharded streams may have two stages. In the first, each shard maintains partial results over its own rows. The
// node that writes the log then commits those results to a table, and the second stage computes the view from that table. This commit of
// partial results is called the exchange.
//
// The view's stored rows therefore lag behind its input until the next exchange. If a statement could notice the lag, it does not read the
// stored rows, and merges the shards' partial results at its own snapshot (withViewsMergedAtRead). Where that is impossible or costly, it
// waits for the exchange (acquireAfterExchange).

// readsExchanged reports whether a statement reads a view that depends on partial results which the shards send to the writing node.
func (s *Frame) readsExchanged(r *Route) bool {
	return r.readsViews && s.workerEffort == nil && s.o.Catalog.Current().ExchangedSources(r.relations...) != nil
}

// neededInput returns the Position up to which a view that merges partial results from the shards must reflect its input. That is normally
// the newest Position that the session has written or read. The session's previous read of such a view does not count, because every
// statement would otherwise have to wait until the shards' next partial results are committed.
func (s *Reader) neededInput() log.Position {
	needed := s.minReadPosition(true)
	// If the log never grows (Frozen), the view should reflect all of it.
	if s.o.Frozen {
		return s.o.Log.End()
	} else if needed == s.lastExchangedRead.seen && !s.session.Modes().Latest {
		needed = s.lastExchangedRead.needed
	}
	// The view must also reflect the current catalog, and all input up to dist.Overdue, so that a missing shard cannot go unnoticed.
	return slices.MaxFunc([]log.Position{needed, s.o.Catalog.Current().Position(), dist.Overdue(s.o.Log, s.o.Clock.Now())}, log.Position.Compare)
}

// findBehind returns a materialized view of the query that is too stale for the statement, or nil if there is none. A view is too stale if
// it has not yet received the shards' partial results up to the Position that neededInput returns.
func (s *Frame) findBehind(ctx context.Context, r *Route) (*catalog.Relation, error) {
	held, err := s.awaitVersion(ctx, s.o.Catalog.Current().Position(), r.relations...)
	if err != nil {
		return nil, err
	}
	view, err := dist.Behind(s.o.Log, held.Value, r.relations, s.neededInput())
	return view, errors.Join(err, held.Release())
}

// withViewsMergedAtRead handles materialized views that are computed from partial results of the shards, and whose stored rows lag behind
// their input. If the statement cannot accept that lag, it returns a new route in which such views are replaced by queries that merge the
// partial results directly. Otherwise it returns r.
func (s *Frame) withViewsMergedAtRead(ctx context.Context, r *Route) (*Route, error) {
	if !s.readsExchanged(r) {
		return r, nil
	}
	snap := s.o.Catalog.Current()
	// A statement with a data-modifying WITH, or a query of the past, keeps its scans of the views and is left to acquireAfterExchange.
	if plan.Modifies(r.node) || len(s.cteRows) > 0 || s.session.Modes().AsOf != "" {
		return r, nil
	}
	// The views must reflect their input exactly in two cases. A statement whose snapshot is fixed cannot wait until the shards' partial
	// results are committed. A statement that also reads related relations could notice that a view lags behind them.
	exact := s.outerVersion != nil || s.needsSnapshot() || mayObserveLag(snap, r.relations)
	if !exact {
		if view, err := s.findBehind(ctx, r); view == nil || err != nil {
			return r, err
		}
	}
	replaced := false
	var merge func(plan.Node) plan.Node
	merge = func(n plan.Node) plan.Node {
		scan, ok := n.(*plan.Scan)
		if !ok {
			return n
		}
		// A log that never grows (Frozen) has no further exchange to wait for. A view with two stages is cheap to merge unless its partial results
		// have a row for each event (Gathers).
		mustMerge := exact || s.o.Frozen
		isCheapToMerge := scan.Relation.Staged() && !scan.Relation.Stage.Gathers
		if !mustMerge && !isCheapToMerge {
			return n
		}
		query := s.equivalentQuery(snap, scan.Relation)
		if query == nil {
			return n
		}
		replaced = true
		return &plan.Project{Output: scan.Output, Input: plan.Rewrite(query, merge), Exprs: plan.Identity(query)}
	}
	node := plan.Rewrite(r.node, merge)
	if !replaced {
		return r, nil
	}
	merged, err := Prepare(ctx, node)
	if err == nil {
		merged.needsSnapshot = r.needsSnapshot
	}
	return merged, err
}

// mayObserveLag reports whether a statement could notice that a view computed from the shards' partial results lags behind its input. It
// could if two of the statement's relations both have sharded sources, or have a source in common.
func mayObserveLag(snap *catalog.Snapshot, relations []*catalog.Relation) bool {
	var seen []*catalog.Relation
	for _, rel := range relations {
		sources := snap.WithSources(rel)
		bothSharded := slices.ContainsFunc(sources, snap.Sharded) && slices.ContainsFunc(seen, snap.Sharded)
		if bothSharded || slices.ContainsFunc(sources, func(in *catalog.Relation) bool { return slices.Contains(seen, in) }) {
			return true
		}
		seen = append(seen, sources...)
	}
	return false
}

// equivalentQuery returns a query that computes a view's rows for this session from the partial results in the shards. The view must merge
// such results itself, or be computed from a view that does. It returns nil if no query gives the same rows as the view.
func (s *Frame) equivalentQuery(snap *catalog.Snapshot, view *catalog.Relation) (query plan.Node) {
	var err error
	switch {
	// These views are read as stored: the internal first stage of another view, a view whose watermarks the log's writer announces, one that
	// skips failing rows, one that the transaction has redefined, and one that does not depend on an exchange.
	case view.PartOf != 0, view.SharedTime, view.SkipsFaults(), s.isRedefinedInTx(view), snap.ExchangedSources(view) == nil:
		return nil
	// The view merges the shards' partial results itself.
	case view.Staged():
		query, err = s.o.MergedQuery(view, snap)
	// Each shard stores some of the view's rows (Spread), and the query would have to scan a whole sharded relation.
	case view.Spread != nil && readsShardedEvents(snap, view):
		return nil
	// The rows of these views depend on when events have arrived, on an earlier query of the view, or on expiry.
	case view.Final, view.Temporal, view.KeepsRows, view.Expires(), snap.FindExpiringInput(view) != nil:
		return nil
	default:
		if query, err = s.o.ViewQuery(view, snap); err == nil {
			// The scan that the query replaces also has the hidden columns in which the view stores partial states.
			query = optimize.WithPartials(query)
		}
	}
	// If the view's query cannot be bound, the view is no longer maintained. It is then read as usual, which reports that error.
	if err != nil {
		return nil
	}
	// The query would run with the session's time zone and order of dates, and so could give other rows than the view, which has its own.
	if plan.ConflictingSettings(view, query, s.session.Modes().Settings).Has(expr.TimeZone | expr.DateOrder) {
		return nil
	}
	return query
}

// readsShardedEvents reports whether a view reads a sharded relation directly, rather than through a view that merges the shards' partial
// results. Running its query would then scan all rows of the sharded relation.
func readsShardedEvents(snap *catalog.Snapshot, view *catalog.Relation) bool {
	return slices.ContainsFunc(view.DependsOn, func(id delta.RelationID) bool {
		in, ok := snap.ByID(id)
		if !ok || in.ID == view.ID || in.Staged() || !snap.Sharded(in) {
			return false
		}
		isView := in.Kind == catalog.View || in.Kind == catalog.MaterializedView
		return !isView || readsShardedEvents(snap, in)
	})
}

// acquireAfterExchange acquires a statement's snapshot, as acquireUnchecked does. If the statement reads views that are computed from the
// shards' partial results, it first waits until the results that it needs are committed (the exchange).
func (s *Frame) acquireAfterExchange(ctx context.Context, r *Route) (Version, error) {
	if !s.readsExchanged(r) {
		return s.acquireUnchecked(ctx, r)
	}
	needed := s.neededInput()
	if err := s.awaitExchange(ctx, r, needed); err != nil {
		return nil, err
	}
	h, err := s.acquireUnchecked(ctx, r)
	// The read is remembered only if the view was the statement's sole relation. Another relation may have shown newer input, which the next
	// read of the view must then include.
	if len(r.relations) == 1 {
		s.lastExchangedRead.needed, s.lastExchangedRead.seen = needed, s.seen
	}
	return h, err
}

// awaitExchange waits until the shards' partial results for the query's views are committed up to the Position needed. It does not wait if
// the statement's snapshot is already fixed. If the log never grows (Options.Frozen), only a stale read accepts a view that is behind.
func (s *Frame) awaitExchange(ctx context.Context, r *Route, needed log.Position) error {
	view := s.o.Catalog.Current().ExchangedSources(r.relations...)[0]
	switch tx := s.session.Tx(); {
	case s.session.Modes().AsOf != "":
		return errs.SQL(codes.FeatureNotSupported, "miracledb.as_of is not supported for materialized view %q, which reads a sharded stream", view.Name)
	case tx != nil && tx.Isolation == txn.Serializable:
		return errs.SQL(codes.FeatureNotSupported, "isolation level SERIALIZABLE is not supported for materialized view %q, which reads a sharded stream", view.Name)
	case s.outerVersion != nil || s.txVersion != nil:
		return nil
	case s.o.Frozen:
		behind, err := s.findBehind(ctx, r)
		if behind == nil || err != nil || s.session.Modes().Stale {
			return err
		}
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q had not received the last results of the shards at the restored position", behind.Name).
			WithHint("After SET miracledb.read = stale, a query reads the rows that the view had then. It catches up after a start with --brokers-resume.")
	}
	at, err := s.o.Shards.AwaitExchange(ctx, s.o.Log, s.o.Versions, r.relations, needed)
	s.AdvanceReadPosition(at)
	return err
}
