package schemachange

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// A materialized view can hold results whose input rows have expired, and computing it again would lose them. This file refuses or warns of
// the definitions that would do so, and decides when a new query can continue from the stored rows instead. A tier is a view that
// aggregates by time bucket. A coarser tier may merge the aggregate states of a finer tier.

// programs returns a function that compiles a materialized view as snap defines it, each view once. The function returns nil for other
// relations, and for a view that the transaction has dropped.
func (d *definer) programs(snap *catalog.Snapshot) func(*catalog.Relation) *ivm.Program {
	known := map[*catalog.Relation]*ivm.Program{}
	return func(v *catalog.Relation) *ivm.Program {
		if _, kept := d.s.snapshot().ByID(v.ID); !kept {
			return nil
		}
		if _, ok := known[v]; !ok {
			known[v] = d.compileIn(snap, v)
		}
		return known[v]
	}
}

// compileIn compiles a materialized view as a catalog defines it. A rename changes the names and the texts that use them, so a definition
// compiles only in its own catalog. The result is nil for other relations, and for a view that does not compile, which has no state.
func (d *definer) compileIn(snap *catalog.Snapshot, view *catalog.Relation) *ivm.Program {
	if view.Kind != catalog.MaterializedView {
		return nil
	}
	own, exists := snap.ByID(view.ID)
	if !exists {
		own, snap = view, d.s.snapshot()
	}
	if d.before != nil {
		if running, existed := d.before.ByID(view.ID); existed && running.Generation == own.Generation {
			own, snap = running, d.before
		}
	}
	p, _ := InspectView(own, snap)
	return p
}

// inspectNew compiles a definition that has not been added, and so has no database yet.
func (d *definer) inspectNew(view *catalog.Relation) (*ivm.Program, error) {
	placed := clone(view)
	placed.Database = d.s.snapshot().Within()
	return InspectView(placed, d.s.snapshot())
}

// recomputable refuses to compute a materialized view again if that would lose rows which the view, or a tier that reads it, must keep.
func (d *definer) recomputable(view *catalog.Relation) error {
	if d.continued[view.ID] {
		return nil
	}
	snap := d.s.db.o.Catalog.Current() // the transaction may have renamed what the view's query names
	programOf := d.programs(snap)
	if in := ivm.Preserves(view, snap, programOf); in != nil {
		return d.losesHistory(view, in)
	}
	if why := d.whySettled(view); why != "" {
		return d.settledError(view, why)
	}
	if v := d.merging(view, programOf); v != nil {
		return errs.SQL(codes.DependentObjectsStillExist, "this would compute materialized view %q again, whose states the tier %q has merged", view.Name, v.Name).
			WithHint("%s", d.adviceToKeep(v))
	}
	return nil
}

func (d *definer) losesHistory(view, in *catalog.Relation) *errs.Error {
	keeps := "what expires from"
	if !in.Expires() {
		keeps = "earlier rows of"
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "this would compute materialized view %q again, which keeps %s %q", view.Name, keeps, in.Name).
		WithHint("%s", d.adviceToKeep(view))
}

// adviceToKeep returns the hint for a change that is refused because it would lose the rows of a view.
func (d *definer) adviceToKeep(view *catalog.Relation) string {
	advice := ddl.AdviceToDrop(d.s.snapshot(), view)
	if d.replaced == 0 {
		return advice
	}
	return "Create a second view with the new query, beside the old one. " + advice
}

// merging returns a tier that has merged aggregate states of a view which cannot be recovered from the view's stored rows, or nil.
func (d *definer) merging(view *catalog.Relation, programOf func(*catalog.Relation) *ivm.Program) *catalog.Relation {
	if view.Kind != catalog.MaterializedView || !view.Expires() && !view.Growing() {
		return nil
	}
	for _, v := range d.s.snapshot().Dependents(view.ID) {
		if p := programOf(v); p != nil && p.Keeps(view.ID) {
			return v
		}
	}
	return nil
}

// continues decides whether rel takes over the stored rows of the materialized view old, and whether the tiers that read old keep their
// rows. It refuses a query under which the stored rows have no meaning. successor says that rel gets a new id.
func (d *definer) continues(old, rel *catalog.Relation, successor bool) error {
	snap := d.s.snapshot()
	d.s.requeried = append(d.s.requeried, d.s.committedID(old))
	programOf := d.programs(snap)
	in, coarser := ivm.Preserves(old, snap, programOf), d.merging(old, programOf)
	if in == nil && coarser == nil || !successor && rel.SameRows(old) {
		return nil
	}
	if in != nil && (hasPartials(old) || hasPartials(rel)) {
		return d.losesHistory(old, in).WithDetail("Its stored rows cannot be kept: they are partial results of the shards.")
	}
	was := programOf(old)
	is, err := d.inspectNew(rel)
	if err != nil || was == nil {
		return err
	}
	if reason := d.checkContinuation(old, was, is); reason != nil && in != nil {
		return d.losesHistory(old, in).WithDetail("Its stored rows cannot be kept: %v.", reason)
	} else if reason != nil {
		return nil // recomputable names the tier
	}
	if in != nil && !slices.Contains(rel.DependsOn, in.ID) {
		return d.losesHistory(old, in).WithDetail("Its stored rows cannot be kept: the new query does not read %q.", in.Name)
	}
	d.noteContinued(old)
	if err := d.continueReaders(old, successor, programOf); err != nil {
		return err
	}
	if in != nil {
		return d.checkKeptRows(old, rel, is, fmt.Sprintf("from %q again", in.Name))
	}
	return nil
}

// continueReaders checks that the readers of a replaced view can keep their stored rows too, and adds them to d.continued. With all, which
// says that the view gets a new id, that concerns every reader. Otherwise it concerns only the tiers that keep what expires from the view.
func (d *definer) continueReaders(view *catalog.Relation, all bool, programOf func(*catalog.Relation) *ivm.Program) error {
	for _, v := range d.s.snapshot().Dependents(view.ID) {
		p := programOf(v)
		if p == nil || d.continued[v.ID] || !all && !p.Keeps(view.ID) {
			continue
		}
		if in := ivm.Preserves(v, d.s.snapshot(), programOf); in != nil && !p.Continuable() && (all || view.Growing()) {
			return d.losesHistory(v, in)
		}
		if all && d.wouldFreeze(v, view, programOf) {
			return d.losesHistory(v, view).WithDetail("Its present bucket would take no more rows, because a column such as avg, or HAVING, prevents merging.")
		}
		if why := d.whySettled(v); why != "" && all {
			return d.settledError(v, why)
		}
		d.continued[v.ID] = true
		if err := d.continueReaders(v, false, programOf); err != nil {
			return err
		}
	}
	return nil
}

// wouldFreeze reports whether a tier would stop counting present events if the view that it reads got a new id. The tier is then computed
// again, except for the buckets that reach back beyond the view's retention.
func (d *definer) wouldFreeze(tier, view *catalog.Relation, programOf func(*catalog.Relation) *ivm.Program) bool {
	snap, now := d.s.snapshot(), d.s.db.o.Clock.Now()
	if !view.Expires() || ivm.Preserves(tier, snap, programOf) == nil || !programOf(tier).FreezesPresent(view.Horizon(now), now.UnixMicro()) {
		return false
	}
	if view.AppendOnly {
		return d.findExpired(tier) != nil
	}
	// A finer tier that still has all its input computes its expired buckets again, and passes them on.
	in := ivm.Preserves(view, snap, programOf)
	return in != nil && (!in.OnlyAdds() || d.findExpired(view) != nil)
}

// checkInputs refuses a new materialized view whose buckets split those of a view that it reads, and warns when a retention
// takes rows from it.
func (d *definer) checkInputs(view *catalog.Relation) error {
	snap := d.s.snapshot()
	p, err := d.inspectNew(view)
	if err != nil {
		return err
	}
	programOf := d.programs(snap)
	for _, input := range p.Inputs {
		in, ok := snap.ByID(input.Relation)
		if !ok {
			continue
		}
		if finer := programOf(in); finer != nil && p.Splits(in.ID, finer) {
			return errs.SQL(codes.InvalidObjectDefinition, "the buckets of materialized view %q do not consist of whole buckets of %q", view.Name, in.Name).
				WithDetail("A bucket of %q that lies in two of them would count in the first alone.", in.Name).
				WithHint("Group a relation with finer buckets, such as days for months, in the same time zone.")
		}
	}
	if slices.ContainsFunc(snap.Timed(), func(r *catalog.Relation) bool { return r.Retention > 0 }) {
		for _, source := range d.shrinking(p, programOf) {
			d.warnOfLoss(view, source)
		}
	}
	return nil
}

// shrinking lists the relations whose retention takes rows from a view, or from one below it.
func (d *definer) shrinking(view *ivm.Program, programOf func(*catalog.Relation) *ivm.Program) (sources []*catalog.Relation) {
	readers := []*ivm.Program{view}
	for i := 0; i < len(readers); i++ {
		for _, input := range readers[i].Inputs {
			in, ok := d.s.snapshot().ByID(input.Relation)
			if !ok {
				continue
			}
			if in.Retention > 0 && losesExpired(readers[i], in) && !slices.Contains(sources, in) {
				sources = append(sources, in)
			}
			if p := programOf(in); p != nil && !slices.Contains(readers, p) {
				readers = append(readers, p)
			}
		}
	}
	return sources
}

// losesExpired reports whether what expires from a relation leaves a view that reads it.
func losesExpired(p *ivm.Program, in *catalog.Relation) bool {
	return !in.OnlyAdds() && !p.Keeps(in.ID) || p.Class == ivm.Recompute
}

// warnOfLosses names the materialized views that a new retention takes rows from.
func (d *definer) warnOfLosses(source *catalog.Relation) {
	snap := d.s.snapshot()
	programOf := d.programs(snap)
	var losing []*catalog.Relation
	for _, v := range snap.Dependents(source.ID) {
		if p := programOf(v); p != nil && losesExpired(p, source) {
			losing = append(losing, v)
		}
	}
	for i := 0; i < len(losing); i++ {
		d.warnOfLoss(losing[i], source)
		for _, v := range snap.Dependents(losing[i].ID) {
			if v.Kind == catalog.MaterializedView && !slices.Contains(losing, v) {
				losing = append(losing, v)
			}
		}
	}
}

func (d *definer) warnOfLoss(view, source *catalog.Relation) {
	remedy := fmt.Sprintf("only a view that groups %q by a time bucket keeps them", source.Name)
	if source.OnlyAdds() {
		remedy = "only a view that is not recomputed whole keeps them"
	}
	d.s.warn(codes.Warning, "materialized view %q loses the rows that expire from %q: %s", view.Name, source.Name, remedy)
}
