package route

import (
	"context"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view over sharded streams may have two stages: each shard maintains partial results, the "parts", and the node that writes the log
// commits those to a table, from which the view is computed. That commit is called the exchange. The view's stored rows therefore follow
// its inputs by a later commit. A statement that could notice this merges the view's parts at its own version instead. Where that is
// impossible or costly, it waits for the commit.

// readsExchanged reports whether a statement reads a view that depends on partial results which the shards send to the writing node.
func (s *Frame) readsExchanged(r *Route) bool {
	return r.readsViews && s.workerEffort == nil && s.o.Catalog.Current().ExchangedSources(r.relations...) != nil
}

// neededInput returns the Position up to which a view with two stages must reflect its input. Reading the view does not raise that Position,
// since each statement would otherwise wait for the shards' next partial results to be committed.
func (s *Reader) neededInput() log.Position {
	needed := s.minReadPosition(true)
	if s.o.Frozen {
		return s.o.Log.End()
	} else if needed == s.lastExchangedRead.seen && !s.session.Modes().Latest {
		needed = s.lastExchangedRead.needed
	}
	return slices.MaxFunc([]log.Position{needed, s.o.Catalog.Current().Position(), dist.Overdue(s.o.Log, s.o.Clock.Now())}, log.Position.Compare)
}

// findBehind returns a view that the route reads and that, in the newest version, lacks partial results which the statement needs
// (dist.Behind). It returns nil if there is none.
func (s *Frame) findBehind(ctx context.Context, r *Route) (*catalog.Relation, error) {
	held, err := s.awaitVersion(ctx, s.o.Catalog.Current().Position(), r.relations...)
	if err != nil {
		return nil, err
	}
	view, err := dist.Behind(s.o.Log, held.Value, r.relations, s.neededInput())
	return view, errors.Join(err, held.Release())
}

// withViewsMergedAtRead returns the route in which views are replaced by queries that merge the shards' partial results, as far as the statement
// needs that.
func (s *Frame) withViewsMergedAtRead(ctx context.Context, r *Route) (*Route, error) {
	if !s.readsExchanged(r) {
		return r, nil
	}
	snap := s.o.Catalog.Current()
	if plan.Modifies(r.node) || len(s.cteRows) > 0 || s.session.Modes().AsOf != "" {
		return r, nil
	}
	// A statement with a fixed version cannot wait for the exchange, and one that could notice the lag must not see it.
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

// mayObserveLag reports whether a statement could notice that a view with two stages lags behind its input. It could if two of its relations
// both have sharded sources, or have a source in common.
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

// equivalentQuery returns a query that gives this session the same rows as a view with two stages, or as a view over one. It returns nil if there
// is no such query.
func (s *Frame) equivalentQuery(snap *catalog.Snapshot, view *catalog.Relation) (query plan.Node) {
	var err error
	switch {
	case view.PartOf != 0, view.SharedTime, view.SkipsFaults(), s.isRedefinedInTx(view), snap.ExchangedSources(view) == nil:
		return nil
	case view.Staged():
		query, err = s.o.MergedQuery(view, snap)
	case view.Spread != nil && readsShardedEvents(snap, view):
		return nil
	case view.Final, view.Temporal, view.KeepsRows, view.Expires(), snap.FindExpiringInput(view) != nil:
		return nil
	default:
		if query, err = s.o.ViewQuery(view, snap); err == nil {
			query = optimize.WithPartials(query)
		}
	}
	// A view whose query does not bind has stopped, and reading its rows says so.
	if err != nil {
		return nil
	}
	if plan.ReadsZone(query) && bind.ZoneOfView(s.session.Modes().Location) != view.TimeZone {
		return nil
	}
	return query
}

// readsShardedEvents reports whether a view reads a sharded relation other than through the merged results of a view with two stages. Its
// query would scan all those rows.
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

// acquireAfterExchange is acquireUnchecked that first waits until the shards' partial results, which the statement's views need, are committed.
func (s *Frame) acquireAfterExchange(ctx context.Context, r *Route) (Version, error) {
	if !s.readsExchanged(r) {
		return s.acquireUnchecked(ctx, r)
	}
	needed := s.neededInput()
	if err := s.awaitExchange(ctx, r, needed); err != nil {
		return nil, err
	}
	h, err := s.acquireUnchecked(ctx, r)
	versionIsFixed := s.outerVersion != nil || s.txVersion != nil
	if err == nil && !s.o.Frozen && versionIsFixed { // no wait can change such a version
		if paused := dist.RefusePaused(h.Value, r.relations...); paused != nil {
			return nil, errors.Join(errs.SQL(codes.SerializationFailure, "%v", paused).WithHint("Retry the transaction."), h.Release())
		}
	}
	if len(r.relations) == 1 { // Another relation may have shown later input, which the next read of the view must include.
		s.lastExchangedRead.needed, s.lastExchangedRead.seen = needed, s.seen
	}
	return h, err
}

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
		if behind != nil {
			s.session.Warn(codes.Warning, "materialized view %q had not received the last results of the shards at the restored position", behind.Name)
		}
		return err
	}
	at, err := s.o.Shards.AwaitExchange(ctx, s.o.Log, s.o.Versions, r.relations, needed)
	s.AdvanceReadPosition(at)
	return err
}
