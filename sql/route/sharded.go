package route

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// In a sharded cluster each node stores only a part of a sharded relation. The node that receives a query is its coordinator: it replaces
// each scan of such a relation by a sub-plan (part), which sql/dist runs on workers in the shards (worker.go). All nodes read the same
// shared cut, which is a Position at which every node has a version. A scan that was not replaced fails in Frame.mayScan.

// sharedCutTimeout is how long a follower waits for a shared cut, which is a Position at which all nodes have a snapshot, that includes
// every append it has received. The wait is bounded because no new shared cut is made while the nodes elect the writer of the log.
const sharedCutTimeout = time.Second

// isPartial reports whether this node has only some of a relation's rows.
func (s *Reader) isPartial(rel *catalog.Relation) bool {
	return s.o.Shards.Partial() && (s.session.Catalog().Sharded(rel) || rel.Spread != nil)
}

// RefusePartial fails with 0A000 if this node has only its shard of a relation's rows. The argument what names the refused operation in the
// error message.
func (s *Reader) RefusePartial(rel *catalog.Relation, what string) error {
	if !s.isPartial(rel) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "%s is not supported for sharded relation %q", what, rel.Name).WithDetail("Each node has only its shard of the rows.")
}

// mayScan fails if a scan would silently return only this node's shard of a relation. Every read of stored rows calls it. It allows the scan
// if this node runs a sub-plan for another node's query, which is meant to read one shard. It also allows it if the transaction has created
// the relation, which then has no stored rows in any shard.
func (s *Frame) mayScan(rel *catalog.Relation) error {
	if s.workerEffort != nil || !s.o.Shards.Partial() || s.isCreatedInTx(rel) {
		return nil
	}
	return s.RefusePartial(rel, "a row lock, or a subquery in RETURNING, ON CONFLICT or an action of MERGE,")
}

// isCreatedInTx reports whether the open transaction has created a relation. Its definition is then uncommitted (Since is zero), it is not
// the rewritten copy of an older table, and the committed catalog has no version of it.
func (s *Reader) isCreatedInTx(rel *catalog.Relation) bool {
	return rel.Since.IsZero() && rel.Replaces == 0 && s.o.Catalog.Current().Version(rel.ID) == 0
}

// isDistributed reports whether a query reads a sharded relation, so that this node must coordinate sub-plans on the shards. It is false for
// such a sub-plan itself.
func (s *Frame) isDistributed(r *Route) bool {
	return s.workerEffort == nil && s.o.Shards.Partial() && slices.ContainsFunc(r.relations, s.isPartial)
}

// checkLosses refuses a statement if this node has lost rows of a relation that the statement reads. It skips the sharded relations of a
// distributed query, because each shard checks its own rows. held is the statement's snapshot or nil, and is released if the check fails.
func (s *Frame) checkLosses(r *Route, held Version) error {
	for _, rel := range r.relations {
		if err := s.o.Catalog.Incomplete(rel); err != nil && !(s.isDistributed(r) && s.isPartial(rel)) {
			if held != nil {
				err = errors.Join(err, held.Release())
			}
			return err
		}
	}
	return nil
}

// anySharded reports whether any relation in the catalog has rows on other shards. It is for callers that do not know yet which relations
// will be read, as when a transaction takes its snapshot.
func (d *Stores) anySharded() bool {
	if !d.o.Shards.Partial() {
		return false
	}
	snap := d.o.Catalog.Current()
	known := d.sharded.Load()
	if known == nil || known.in != snap {
		known = &shardedStreams{snap, slices.ContainsFunc(snap.Relations(), func(rel *catalog.Relation) bool { _, ok := rel.ShardKey(); return ok })}
		d.sharded.Store(known)
	}
	return known.any
}

type shardedStreams struct {
	in  *catalog.Snapshot
	any bool
}

// acquireSnapshot acquires the snapshot that a transaction reads. If any stream is sharded, it picks a Position at which all nodes have a
// snapshot, and makes them keep theirs until the transaction ends.
func (s *Reader) acquireSnapshot(ctx context.Context) (Version, error) {
	if !s.anySharded() {
		return s.awaitRecent(ctx, false)
	}
	h, err := s.acquireCut(ctx, false)
	if err == nil {
		s.holdEverywhere(h)
	}
	return h, err
}

// holdEverywhere makes all shards keep their versions at the Position of v until the transaction ends.
func (s *Reader) holdEverywhere(v Version) {
	if s.anySharded() {
		cut := s.o.Shards.At(v.Value.At)
		cut.HoldAll()
		s.cuts = append(s.cuts, cut)
	}
}

// acquireCut waits for a recent enough snapshot, as Reader.acquire does. It accepts only one at a shared cut, a Position at which every node
// has a snapshot, so that all shards can read the same state.
func (s *Reader) acquireCut(ctx context.Context, withViews bool, relations ...*catalog.Relation) (h Version, err error) {
	if err := s.session.Tx().AwaitPredecessorsDurable(ctx); err != nil {
		return nil, err
	}
	need := views.Need{Views: version.IDs(relations...), Shared: true}
	// least includes what the session has written or read. wanted is the Position that the statement would normally wait for, which may be
	// the end of the log.
	least, wanted := s.minReadPosition(true), s.minReadPosition(withViews)
	// A follower waits only briefly for a snapshot that reaches the end of the log. It then accepts an older one that has everything this
	// session has written or read.
	if s.o.Standby && least.Less(wanted) {
		timeoutCtx, cancel := context.WithTimeout(ctx, sharedCutTimeout)
		need.At = wanted
		h, _ = s.o.Versions.AcquireFor(timeoutCtx, need)
		cancel()
		wanted = least
	}
	if h == nil {
		need.At = wanted
		if h, err = s.o.Versions.AcquireFor(ctx, need); err != nil {
			return nil, err
		}
	}
	s.AdvanceReadPosition(h.Value.At)
	return h, nil
}

// checkDistributable refuses a query over sharded relations if it cannot be answered from several nodes, as under miracledb.as_of or
// SERIALIZABLE. It also refuses a view that assumes a distribution of rows among the shards which no longer holds.
func (s *Frame) checkDistributable(r *Route) error {
	for _, rel := range r.relations {
		var what string
		switch tx := s.session.Tx(); {
		case !s.isPartial(rel):
			continue
		case s.session.Modes().AsOf != "":
			what = "miracledb.as_of"
		case tx != nil && tx.Isolation == txn.Serializable:
			what = "isolation level SERIALIZABLE"
		case !s.isCreatedInTx(rel) && s.isRedefinedInTx(rel):
			what = "a query in the transaction that has altered it"
		default:
			if err := dist.CheckPlacement(s.o.Catalog.Current(), rel); err != nil {
				return err
			}
			continue
		}
		return s.RefusePartial(rel, what)
	}
	return nil
}

// isRedefinedInTx reports whether the transaction has its own definition of a relation.
func (s *Reader) isRedefinedInTx(rel *catalog.Relation) bool {
	return s.o.Catalog.Current().Version(rel.ID) < rel.Version
}

// site says where a scan can run so that it finds the rows that this session must see: only on this node, only on the shards, or on any
// node.
func (s *Frame) site(scan *plan.Scan) dist.Site {
	switch rel := scan.Relation; {
	case scan.Lock != plan.NoLock || s.isRedefinedInTx(rel):
		return dist.Coordinator
	case s.isPartial(rel):
		return dist.Shards
	case s.inVersion(rel):
		return dist.Anywhere
	}
	return dist.Coordinator
}

// distributedRun is one run of a distributed query on its coordinator. shardParts are the sub-plans that run in the shards.
type distributedRun struct {
	*delegation
	task       dist.Task
	shardParts []*dist.Part
}

// split divides a query into the coordinator's plan and the sub-plans for the shards. The rows of src are not read until the plan runs.
func (s *Frame) split(r *Route, args []row.Value, src *source) *distributedRun {
	g := &distributedRun{delegation: s.newDelegation(r, r.optimized, args)}
	ectx := s.statement.Expression(args, src.version)
	g.task = dist.NewTask(ectx)
	g.task.Route, g.task.TempFileLimit = s.session.Modes().Route, int64(s.session.Modes().TempFileLimit)
	now := s.o.Catalog.Current()
	for _, rel := range r.relations {
		// The shards do not know the session's role, and the error of a view may quote rows of its source relations. So the task lists the
		// sources that the role may read in full.
		for _, source := range now.WithSources(rel)[1:] {
			if s.session.ReadsAll(source) {
				g.task.Disclosed = append(g.task.Disclosed, source.ID)
			}
		}
	}
	splitter := dist.Splitter{Site: s.site, Values: ectx, Keyed: func(rel *catalog.Relation) bool { return now.PlacedByKey(rel.ID) }}
	splitter.Leaf = func(part *dist.Part) plan.Node {
		g.shardParts = append(g.shardParts, part)
		number := len(g.shardParts)
		return &exec.Delegated{Node: part.Plan, Executor: "shards", Repeated: part.Repeated, Start: func(ctx context.Context) (exec.Rows, error) {
			// A part may read the small results of other sub-plans. Filled runs those on this node, and puts their rows into the part.
			filled, err := part.Filled(func(n plan.Node) ([]row.Row, error) { return s.fetch(ctx, n, args, src) })
			if err != nil {
				return nil, err
			}
			return src.cut.Run(ctx, src.version, filled, g.task, func(share dist.Share) { s.noteShardWork(number, share, r.hasRowSecurity) })
		}}
	}
	g.plan = splitter.Split(s.withOwnRows(r.optimized, src))
	// DuckDB may run some of the plan that remains on the coordinator, unless a setting or the query requires the row executor.
	if g.task.Route != "row" && !r.hasRowSecurity && len(s.cteRows) == 0 && s.mayDelegateParts(r) {
		g.plan = g.delegateParts(g.plan, false)
	}
	return g
}

// fetch runs the sub-plan n on this node and returns all its rows in memory, so n should have few. It reads the same snapshot as src, the
// source of the running statement.
func (s *Frame) fetch(ctx context.Context, n plan.Node, args []row.Value, src *source) (all []row.Row, err error) {
	inner := *s
	inner.outerVersion, inner.enclosing = src.version, src
	rows, err := inner.OpenByRow(ctx, prepare(n, n, n), args)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for {
		batch, err := rows.Next(ctx)
		if err == io.EOF {
			return all, nil
		} else if err != nil {
			return nil, err
		}
		for _, r := range batch {
			own := make(row.Row, len(r))
			for i, v := range r {
				own[i] = row.Own(v)
			}
			all = append(all, own)
		}
	}
}

// distribute splits a query into sub-plans for the shards, and waits until the shards can read at the statement's Position. A shard may have
// moved on and no longer have that snapshot. distribute then retries with a later snapshot, unless a transaction or an enclosing statement
// has fixed it.
func (s *Frame) distribute(ctx context.Context, r *Route, args []row.Value, src *source) (*delegation, error) {
	for attempt := 0; ; attempt++ {
		if err := s.checkDistributable(r); err != nil {
			return nil, err
		}
		src.cut = s.o.Shards.At(src.version.Value.At)
		g := s.split(r, args, src)
		var err error
		for i := 0; i < len(g.shardParts) && err == nil; i++ {
			err = src.cut.Await(ctx, g.shardParts[i])
		}
		// A dist.Passed error says that a shard no longer has the snapshot at this Position.
		passed, _ := errors.AsType[*dist.Passed](err)
		versionIsFixed := s.outerVersion != nil || s.txVersion != nil || s.enclosing != nil
		if passed == nil || attempt == dist.Retries || versionIsFixed {
			return g.delegation, err
		}
		s.AdvanceReadPosition(passed.Newest)
		if err = src.close(); err == nil {
			src.version, err = s.acquireVersion(ctx, r)
		}
		if err != nil {
			return nil, err
		}
	}
}

// withOwnRows replaces each scan of a sharded stream that the transaction has inserted into by a UNION ALL of the scan and those uncommitted
// rows, which the shards do not have. A filter without subqueries is pushed into both branches, so that it stays directly above the scan.
func (s *Frame) withOwnRows(n plan.Node, src *source) plan.Node {
	tx, unions := s.session.Tx(), map[plan.Node]bool{}
	if tx == nil {
		return n
	}
	return plan.Rewrite(n, func(n plan.Node) plan.Node {
		switch n := n.(type) {
		case *plan.Scan:
			if s.site(n) == dist.Shards && tx.Changed(n.Relation.ID) {
				own := &exec.Delegated{Node: n, Start: func(context.Context) (exec.Rows, error) {
					return insertedRows{&ownRows{changes: src.own.Read(n.Relation.ID)}}, nil
				}}
				union := &plan.SetOperation{Output: n.Output, Kind: plan.Union, All: true, Left: n, Right: own}
				unions[union] = true
				return union
			}
		case *plan.Filter:
			if in := n.Input.Inputs(); unions[n.Input] && !expr.HasSubquery(n.Cond) {
				return n.Input.WithInputs([]plan.Node{n.WithInputs(in[:1]), n.WithInputs(in[1:])})
			}
		}
		return n
	})
}

// insertedRows adapts the rows that the transaction has inserted to exec.Rows, so that they can be a leaf of a plan.
type insertedRows struct{ own *ownRows }

func (r insertedRows) Next() ([]row.Row, error) {
	rows, err := r.own.Next()
	if len(rows) == 0 && err == nil {
		return nil, io.EOF
	}
	return rows, err
}

func (insertedRows) Close() error { return nil }
