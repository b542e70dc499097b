package schemachange

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file defines and compiles the materialized views that read sharded relations (sql/dist/DESIGN.md). If each shard can compute its own
// rows of a view, the view has a Spread. Otherwise it has a Stage: the shards compute hidden views (parts), and a second stage merges their
// partial results. A tier is a view that aggregates by time bucket.

func hasPartials(view *catalog.Relation) bool { return view.Merged() || view.Staged() }

// distribute decides how the nodes maintain a new materialized view, and derives its properties. Only a database in a Kafka cluster
// can have shards.
func (d *definer) distribute(ctx context.Context, view *catalog.Relation, query plan.Node) (err error) {
	snap := d.s.snapshot()
	old, replaces := snap.Lookup(view.Schema, view.Name)
	spread := replaces && old.Spread != nil && !old.Staged() // The readers of the replaced view rely on its Spread.
	readsSharded := slices.ContainsFunc(snap.WithSources(view)[1:], snap.Sharded)
	if err := checkShardKey(view, readsSharded); err != nil {
		return err
	}
	if !d.s.db.shared() && !spread || !readsSharded {
		return deriveProperties(ctx, view, query)
	}
	if !d.s.db.shared() {
		view.Columns = slices.Clip(view.Columns)
		if query, err = dist.DefineView(view, query, snap); err != nil {
			return err
		}
		return deriveProperties(ctx, view, query)
	}
	whole, err := compileAs(ctx, view, query)
	if err != nil {
		return err
	}
	// Finer lists the two-stage tiers whose expired buckets this view keeps. Unplaced lists the inputs whose shard key does not
	// tell a row's shard.
	stage := &catalog.Stage{}
	for _, id := range view.DependsOn {
		if in, _ := snap.ByID(id); in.Staged() && !in.OnlyAdds() && in.Expires() && whole.Keeps(id) {
			stage.Finer = append(stage.Finer, id)
		} else if !snap.PlacedByKey(id) {
			stage.Unplaced = append(stage.Unplaced, id)
		}
	}
	if snap.ReadsSharded(view) || stage.Finer != nil {
		view.SharedTime = view.Final || plan.ReadsLateRows(query)
		if view.Spread = dist.SpreadOf(query, snap); view.Spread == nil || stage.Finer != nil {
			view.Spread, view.Stage = nil, stage
			if err := d.defineParts(ctx, view, query, snap); err != nil {
				return err
			}
		} else if len(whole.EventTimes) > 0 && storesAsStream(view, whole, query) { // its readers may wait for its watermark
			view.SharedTime = true
		}
		d.warnOfIndivisible(view)
	}
	if err := checkPlacedByShardKey(view); err != nil {
		return err
	}
	return deriveProperties(ctx, view, query)
}

// warnOfIndivisible warns of a view whose state new shards could neither compute again nor divide.
func (d *definer) warnOfIndivisible(view *catalog.Relation) {
	snap := d.s.snapshot()
	hidesKey := func(r *catalog.Relation) bool { return r.Spread != nil && r.Spread.ByKey && r.Spread.Partitions == 0 }
	dependsOnPast := view.Final || view.Temporal || snap.FindExpiringInput(view) != nil
	if dependsOnPast && (hidesKey(view) || slices.ContainsFunc(snap.PartsOf(view), hidesKey)) {
		d.s.warn(codes.Warning, "the state of materialized view %q cannot move to new shards, because it groups or joins by the shard key without showing it: "+
			"use two views, of which the first shows the key", view.Name)
	}
}

// compileAs compiles a query with the options of a view, for its shape.
func compileAs(ctx context.Context, view *catalog.Relation, query plan.Node) (*ivm.Program, error) {
	o, err := circuitOptions(view, neverRun)
	if err != nil {
		return nil, err
	}
	return compileCircuit(ctx, query, o)
}

// defineParts completes the new Stage of a view. The parts have no ids yet.
func (d *definer) defineParts(ctx context.Context, view *catalog.Relation, query plan.Node, snap *catalog.Snapshot) error {
	stages, err := divide(view, query, snap)
	switch {
	case err != nil:
		return err
	case len(stages.Parts) == 0: // the optimizer has found that the query reads nothing
		view.Stage, view.SharedTime = nil, false
		return nil
	case stages.Rekey != nil:
		return errRekey(view, stages.Rekey)
	case stages.Obstacle() != "":
		return dist.ErrNotSplit(view, stages.Obstacle())
	case view.Final && defineStreams(ctx, view, stages):
		return nil
	case view.Final && !stages.OnlyMerges():
		return dist.ErrNotSplit(view, "With emit = 'on_window_close', each shard must reduce its own rows to closed windows, and the rest may read only those windows.").
			WithHint("Create a view of the windows first, and compute the rest in a view over it.")
	}
	view.Stage.Gathers = stages.Gathers
	if stages.Gathers && view.DeclaredShardKey() < 0 {
		d.s.warn(codes.Warning, "materialized view %q needs the rows of all shards in one place: every node keeps them, and more shards do not make it faster", view.Name)
	}
	for _, part := range stages.Parts {
		p, err := compileAs(ctx, view, part.Plan)
		if err != nil {
			return err
		}
		view.Stage.Parts = append(view.Stage.Parts, catalog.ViewPart{Columns: partColumns(part), Key: p.Key, Spread: part.Spread})
	}
	return repartition(view, stages)
}

func partColumns(part *dist.Part) (columns []catalog.Column) {
	for i, c := range part.Plan.Columns() {
		columns = append(columns, catalog.Column{Name: fmt.Sprintf("partial %d", i+1), Type: c.Type})
	}
	return columns
}

// divide splits the query of a view that has a Stage. A scan of a finer tier is first replaced by a query over the parts of that tier.
func divide(view *catalog.Relation, query plan.Node, snap *catalog.Snapshot) (stages *dist.Stages, err error) {
	query = plan.Rewrite(query, func(n plan.Node) plan.Node {
		scan, ok := n.(*plan.Scan)
		if !ok || err != nil || !scan.Relation.Staged() || !slices.Contains(view.Stage.Finer, scan.Relation.ID) {
			return n
		}
		var merged plan.Node
		if merged, err = MergedQuery(scan.Relation, snap); err != nil {
			return n
		}
		return plan.Rewrite(merged, withoutName)
	})
	if err != nil {
		return nil, err
	}
	err = errs.Guard(func() error {
		stages = dist.Divide(query, snap, view.Stage.Unplaced)
		return nil
	})
	return stages, err
}

// withoutName keeps the name of a finer tier out of the plans that read its part, whose checkpoints must open after a rename.
func withoutName(n plan.Node) plan.Node {
	if scan, ok := n.(*plan.Scan); ok {
		part := *scan.Relation
		part.Name = "finer tier"
		return dist.ScanOf(&part)
	}
	return n
}

// definedStages divides the query of a view, or of one of its parts, as its definition did.
func definedStages(view *catalog.Relation, snap *catalog.Snapshot) (*dist.Stages, error) {
	query, err := ViewQuery(view, snap)
	if err != nil {
		return nil, err
	}
	stages, err := divide(view, optimize.WithPartials(query), snap)
	if err != nil {
		return nil, err
	}
	if !slices.EqualFunc(stages.Parts, view.Stage.Parts, isSamePart) || !keepsShardKey(view, stages) {
		return nil, dist.ErrRedivided(view)
	}
	return stages, nil
}

func isSamePart(now *dist.Part, was catalog.ViewPart) bool {
	return reflect.DeepEqual(now.Spread, was.Spread) && slices.EqualFunc(partColumns(now), was.Columns, func(a, b catalog.Column) bool {
		return a.Type.OID == b.Type.OID && a.Type.Mod == b.Type.Mod || isText(a.Type) && isText(b.Type)
	})
}

// MergedQuery returns the query that gives the rows of a view with two stages from the scans of its parts.
func MergedQuery(view *catalog.Relation, snap *catalog.Snapshot) (plan.Node, error) {
	stages, err := definedStages(view, snap)
	if err != nil {
		return nil, err
	}
	var parts []*catalog.Relation
	for _, p := range view.Stage.Parts {
		part, ok := snap.ByID(p.ID)
		parts = append(parts, part)
		if !ok {
			return nil, dist.ErrRedivided(view)
		}
	}
	return stages.Upper(func(i int, _ []plan.Column) plan.Node { return dist.ScanOf(parts[i]) }), nil
}

// CompileStored compiles the circuit that maintains the stored rows of a view or a part. It differs from CompileView for a view with two
// stages, of which CompileView gives the circuit that a single node would run.
func CompileStored(rel *catalog.Relation, snap *catalog.Snapshot, query ivm.Query) (*ivm.Program, error) {
	if rel.Stage == nil {
		return CompileView(rel, snap, query)
	}
	stages, err := definedStages(rel, snap)
	if err != nil {
		return nil, err
	}
	o, err := circuitOptions(rel, query)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(rel.Stage.Parts, func(p catalog.ViewPart) bool { return p.ID == rel.ID }); i >= 0 {
		p, err := compileCircuit(context.Background(), stages.Parts[i].Plan, o)
		if err == nil && !holdsKey(rel, p.Key) {
			return nil, dist.ErrRedivided(rel)
		}
		return p, err
	}
	if rel.Stage.Streams {
		partials, _ := snap.Partials()
		return compileOverStreams(context.Background(), rel, stages, snap.PartsOf(rel), partials.ID)
	}
	o.Final = false // the parts emit a window in the same tick in all shards
	return compileCircuit(context.Background(), stages.Upper(func(i int, columns []plan.Column) plan.Node {
		return dist.Exchanged(snap.TableOf(rel.Stage.Parts[i]), rel.Stage.Parts[i].ID, columns)
	}), o)
}

// retypeParts gives a view new parts if its old parts do not fit the columns that its inputs have in snap.
func (d *definer) retypeParts(ctx context.Context, view *catalog.Relation, snap *catalog.Snapshot) error {
	if !view.Staged() {
		return nil
	}
	if _, err := definedStages(view, snap); err == nil {
		return nil
	}
	query, err := ViewQuery(view, snap)
	if err != nil {
		return err
	}
	view.Stage = &catalog.Stage{Unplaced: view.Stage.Unplaced, Finer: view.Stage.Finer}
	raiseGeneration(view, view)
	return d.defineParts(ctx, view, optimize.WithPartials(query), snap)
}

// partialsBytes is the size of a segment of the topic of partial results, and of its largest record. One group's state can be far larger than
// any event.
const partialsBytes = "67108864"

// completeStages gives the parts of a new definition their ids, and creates each table of partial results for its first user.
func (d *definer) completeStages(r *catalog.Record) error {
	view := r.Relation
	if view == nil || view.Kind != catalog.MaterializedView {
		return nil
	}
	old, altered := d.s.snapshot().ByID(r.ID)
	switch {
	case altered && old.SameRows(view): // its circuits keep running
		view.Stage, view.SharedTime = old.Stage, old.SharedTime
	case altered && view.Stage == old.Stage && view.Staged() && view.Final != old.Final:
		return errs.SQL(codes.FeatureNotSupported, "cannot change emit of materialized view %q, which merges the results of shards", view.Name).
			WithHint("Use CREATE OR REPLACE MATERIALIZED VIEW.")
	case view.Staged():
		view.Stage = new(*view.Stage)
		view.Stage.Parts = slices.Clone(view.Stage.Parts)
		for i := range view.Stage.Parts {
			view.Stage.Parts[i].ID = d.id()
		}
	}
	if !view.Staged() && !view.SharedTime {
		return nil
	}
	if err := d.createPartials((*catalog.Snapshot).Partials, catalog.NewPartials); err != nil || !view.Repartitioned() {
		return err
	}
	return d.createPartials((*catalog.Snapshot).ShardedPartials, catalog.NewShardedPartials)
}

// createPartials creates a table of partial results, unless find finds it.
func (d *definer) createPartials(find func(*catalog.Snapshot) (*catalog.Relation, bool), define func() *catalog.Relation) error {
	if _, exists := find(d.s.snapshot()); exists {
		return nil
	}
	// Another transaction may be creating the table.
	if err := d.s.lockDefinition(d.ctx, catalog.PartialsTopic, true); err != nil {
		return err
	}
	if err := d.s.Refresh(); err != nil {
		return err
	}
	if _, exists := find(d.s.snapshot()); exists {
		return nil
	}
	table := define()
	table.ID, table.Topic, table.ACL = d.id(), newTopicID(), catalog.ACL{}
	topic := d.s.topicOf(table)
	topic.Config = map[string]string{cleanupPolicy: "compact", "segment.bytes": partialsBytes, "max.message.bytes": partialsBytes}
	topic.Partitions = table.ShardPartitions()
	_, topic.Sharded = table.ShardKey()
	return d.add(&catalog.Record{ID: table.ID, Relation: table, Topic: topic})
}

// checkStagedReaders follows the record of a materialized view that expires. It refuses a retention under which the view, or a tier over it,
// would have other rows than on a single node.
func (d *definer) checkStagedReaders(r *catalog.Record) error {
	snap := d.s.snapshot()
	view := r.Relation
	if _, hasPartials := snap.Partials(); !hasPartials || view == nil {
		return nil
	}
	if view.Kind != catalog.MaterializedView || !view.Expires() || view.AppendOnly {
		return nil
	}
	if view.Staged() {
		stages, err := definedStages(view, snap)
		if err != nil {
			return nil // checkDistributed reports it, once the statement has defined the view's inputs
		}
		p, err := compileAs(d.ctx, view, stages.Parts[0].Plan)
		if err != nil {
			return err
		}
		if _, tier := p.Tier(); !tier || !stages.OnlyMerges() {
			return dist.ErrNotSplit(view, "With a retention, each shard must aggregate its own rows by the time bucket.").
				WithHint("Use aggregates that merge, such as approx_percentile, or group by the shard key too.")
		}
	}
	for _, reader := range snap.Dependents(r.ID) {
		if err := keepsTiers(reader, snap); err != nil {
			return err
		}
	}
	return nil
}

// keepsTiers fails if the buckets that expire from a finer tier would reach a coarser tier as deletes, through a second stage.
func keepsTiers(view *catalog.Relation, snap *catalog.Snapshot) error {
	for _, id := range view.DependsOn {
		finer, ok := snap.ByID(id)
		if !ok || view.Kind != catalog.MaterializedView {
			continue
		}
		expiresByDeletes := !finer.OnlyAdds() && finer.Expires()
		hasSecondStage := view.Staged() || finer.Staged()
		if !expiresByDeletes || !hasSecondStage {
			continue
		}
		if whole, err := InspectView(view, snap); err != nil || !whole.Keeps(id) {
			continue
		}
		if finer.Staged() && (!view.Staged() || !slices.Contains(view.Stage.Finer, id)) {
			return errs.SQL(codes.FeatureNotSupported, "materialized view %q would lose the buckets that expire from %q", view.Name, finer.Name).
				WithHint("Drop %q, set the retention, and create the view again.", view.Name)
		}
		if finer.Staged() {
			id = finer.Stage.Parts[0].ID
		}
		for _, part := range snap.PartsOf(view) {
			p, err := CompileStored(part, snap, neverRun)
			if err == nil && slices.Contains(p.Circuit.Inputs(), id) && !p.Keeps(id) {
				return dist.ErrNotSplit(view, fmt.Sprintf("It would lose the buckets that expire from %q, because it needs them merged from all shards.", finer.Name)).
					WithHint("Use downsample, or merge each column by its own aggregate: sum for counts and sums, min for min, and max for max.")
			}
		}
	}
	return nil
}

// checkDistributed fails if the nodes could not maintain a view that was just defined, or a view that reads it.
func (d *definer) checkDistributed(view *catalog.Relation) error {
	snap := d.s.snapshot()
	for _, v := range append(snap.Dependents(view.ID), view) {
		if v.Kind != catalog.MaterializedView {
			continue
		}
		err := keepsTiers(v, snap)
		switch {
		case v.Staged():
			for _, stored := range append(snap.PartsOf(v), v) {
				_, failure := CompileStored(stored, snap, neverRun)
				err = cmp.Or(err, failure)
			}
		case v != view && v.Spread == nil && view.Spread != nil && d.s.db.shared():
			err = dist.ErrRedivided(v)
		}
		// A coarser tier reads the parts of a finer tier directly, so it cannot follow when the finer tier gets new parts.
		if committed, ok := d.s.db.o.Catalog.Current().ByID(cmp.Or(d.replaced, view.ID)); ok && v.Staged() &&
			slices.Contains(v.Stage.Finer, committed.ID) && committed.Stage != view.Stage {
			err = errs.New(errs.Invalid, "it keeps the partial results of the old query")
		}
		if err != nil && v != view {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot replace materialized view %q because materialized view %q reads it", view.Name, v.Name).
				WithDetail("%v", err).WithHint("%s", ddl.AdviceToDrop(d.s.snapshot(), v))
		} else if err != nil {
			return err
		}
	}
	return nil
}
