package bind

import (
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Verdict says what a change of definitions means for a view's rows.
type Verdict uint8

// These are the verdicts, from the weakest.
const (
	// Unchanged means that the view computes the same rows in the same way.
	Unchanged Verdict = iota
	// AdmitsMore means that only the rows on which the view has failed for want of a label may give other results.
	AdmitsMore
	// Changed means that any row may differ.
	Changed
)

// Migration is a change from one catalog to another.
type Migration struct {
	Before, After *catalog.Snapshot
	// Types are the new versions of the types that both have, and that differ.
	Types []*catalog.UserType
}

// Judge compares a view that both catalogs have: its plan, what the optimizer makes of NOT NULL, and the routines, labels and domains that
// it uses. A view that was failing to bind is Unchanged.
func (m Migration) Judge(id delta.RelationID) (Verdict, error) {
	was, _ := m.Before.ByID(id)
	is, _ := m.After.ByID(id)
	widened, nullable, err := m.alignInputs(was)
	if err != nil {
		return Unchanged, err
	}
	before, err := bindView(was, widened)
	if err != nil {
		return Unchanged, nil
	}
	after, err := bindView(is, m.After)
	if err != nil {
		return Changed, err
	}
	if fingerprint(before.query) != fingerprint(after.query) {
		return Changed, nil
	}
	verdict := max(m.judgeTypes(was, before), m.judgeRoutines(was))
	if nullable == widened {
		return verdict, nil
	}
	relaxed, err := bindView(was, nullable)
	if err != nil || fingerprint(optimize.Optimize(before.query)) != fingerprint(optimize.Optimize(relaxed.query)) {
		return Changed, err
	}
	return verdict, nil
}

func bindView(view *catalog.Relation, in *catalog.Snapshot) (*Bound, error) {
	return Text{SQL: &view.Query, Of: view}.Bind(in)
}

// alignInputs returns two variants of Before. In widened, the inputs of a view have a dropped column in the place of each that they have
// gained, so that the columns of a join have the same numbers as in After. nullable also lacks the NOT NULL that After lacks. A new
// constraint is no reason to change a plan that runs.
func (m Migration) alignInputs(view *catalog.Relation) (widened, nullable *catalog.Snapshot, err error) {
	with := func(in *catalog.Snapshot, r *catalog.Relation, columns []catalog.Column) (*catalog.Snapshot, error) {
		variant := *r
		variant.Columns = slices.Clone(columns)
		return in.With(&catalog.Record{ID: r.ID, Version: in.Version(r.ID) + 1, Relation: &variant})
	}
	widened = m.Before
	relaxed := map[*catalog.Relation][]catalog.Column{}
	for _, id := range view.DependsOn {
		was, existed := m.Before.ByID(id)
		is, exists := m.After.ByID(id)
		if !existed || !exists || was == is || was.Kind == catalog.View {
			continue
		}
		columns := slices.Clone(was.Columns)
		for i := range columns { // A view that reads a converted column of a stream has got another Generation, and is not judged.
			if now := is.Columns[i].Type; was.Kind == catalog.Stream && !columns[i].Type.Same(now) && !now.HasAddedField() {
				columns[i].Type, columns[i].Collation, columns[i].Before = is.Columns[i].Type, is.Columns[i].Collation, nil
			}
		}
		for i := len(columns); i < len(is.Columns); i++ {
			columns = append(columns, catalog.Column{Name: "\x00" + strconv.Itoa(i), Type: is.Columns[i].Type, Hidden: true, Dropped: true})
		}
		if widened, err = with(widened, was, columns); err != nil {
			return nil, nil, err
		}
		for i := range min(len(columns), len(is.Columns)) {
			if columns[i].NotNull && !is.Columns[i].NotNull {
				columns[i].NotNull, relaxed[was] = false, columns
			}
		}
	}
	nullable = widened
	for r, columns := range relaxed {
		if nullable, err = with(nullable, r, columns); err != nil {
			return nil, nil, err
		}
	}
	return widened, nullable, nil
}

// judgeType returns what a change of a type means for a computation that converts other values to it, or its values to text.
func judgeType(was, is *catalog.UserType) Verdict {
	isRenamed := func(l row.Label) bool {
		return !slices.ContainsFunc(is.Labels, func(now row.Label) bool { return now.Number == l.Number && now.Name == l.Name })
	}
	switch {
	case slices.ContainsFunc(was.Labels, isRenamed), len(was.Fields) != len(is.Fields), was.Domain != nil && !was.AdmitsTheSame(is):
		return Changed
	case !was.AdmitsTheSame(is):
		return AdmitsMore
	}
	return Unchanged
}

func (m Migration) judgeTypes(view *catalog.Relation, b *Bound) (verdict Verdict) {
	for _, is := range m.Types {
		was, _ := m.Before.TypeByID(is.OID())
		change, ofType := TypeChange{Catalog: m.Before, New: is}, judgeType(was, is)
		switch {
		case ofType == Unchanged:
		case is.Domain != nil:
			if slices.ContainsFunc(plainSources(m.Before, view), change.isNamedBy) {
				return Changed
			}
		case change.listsLabels(b.query), ofType == Changed && change.queryReadsLabels(b.query):
			return Changed
		case ofType == AdmitsMore && change.queryParsesLabels(b.query):
			verdict = AdmitsMore
		}
	}
	return verdict
}

// judgeRoutines compares the routines that a view may call. A plan has only the id of each, and a body is resolved when it runs.
func (m Migration) judgeRoutines(view *catalog.Relation) (verdict Verdict) {
	for _, id := range RoutinesOf(m.Before, view) {
		reach := PureReachOf(m.Before, m.Before.Routine(id))
		for was := range reach.Callees {
			if is := m.After.Routine(was.ID); is == nil || is != was && !m.computesAlike(was, is) {
				return Changed
			}
		}
		for _, is := range m.Types {
			was, _ := m.Before.TypeByID(is.OID())
			if ofType := judgeType(was, is); ofType != Unchanged && reach.mayUse(was) {
				if ofType == Changed || reach.Catches {
					return Changed
				}
				verdict = AdmitsMore
			}
		}
	}
	return verdict
}

// computesAlike reports whether two versions of a routine differ only in notes, privileges and the names of schemas. Those names
// change only if the routine reaches the same objects by them.
func (m Migration) computesAlike(was, is *catalog.Routine) bool {
	moved := *was
	moved.Schema, moved.FirstSchema = is.Schema, is.FirstSchema
	if was.StandardBody != "" && is.StandardBody != "" && numberedBody(was, m.Before) == numberedBody(is, m.After) {
		moved.Body, moved.StandardBody, moved.Uses = is.Body, is.StandardBody, is.Uses
	}
	return moved.SameBehavior(is)
}

// mayUse reports whether the routines name a type, or a type or relation that contains it.
func (x *Reach) mayUse(t *catalog.UserType) bool {
	hasType := func(c catalog.Column) bool { return c.Type.UsesEnum(t.OID()) || c.Domain != nil && c.Domain.ID == t.ID }
	for name := range x.Types {
		if named, ok := x.in.Type(name[0], name[1]); ok && (named.ID == t.ID || named.Type().UsesEnum(t.OID())) {
			return true
		}
		if rel, ok := x.in.Lookup(name[0], name[1]); ok && slices.ContainsFunc(rel.Columns, hasType) {
			return true
		}
	}
	return false
}

// RoutinesOf lists the routines that a view calls, itself or in the plain views that it reads.
func RoutinesOf(in *catalog.Snapshot, view *catalog.Relation) (ids []delta.RelationID) {
	for _, source := range plainSources(in, view) {
		ids = append(ids, catalog.CalledIn(source.Query)...)
	}
	return slices.DeleteFunc(ids, func(id delta.RelationID) bool { return in.Routine(id) == nil })
}

// plainSources returns a view, and the plain views whose queries are parts of its own.
func plainSources(in *catalog.Snapshot, view *catalog.Relation) []*catalog.Relation {
	list := []*catalog.Relation{view}
	for i := 0; i < len(list); i++ {
		for _, id := range list[i].DependsOn {
			if r, ok := in.ByID(id); ok && r.Kind == catalog.View && !slices.Contains(list, r) {
				list = append(list, r)
			}
		}
	}
	return list
}

// Rebind sets what CREATE derives from the query of a view, after something that the query uses has been replaced. It fails if CREATE by
// the view's owner would.
func Rebind(view *catalog.Relation, in *catalog.Snapshot, owner *auth.Subject) error {
	b, err := bindView(view, in)
	if err != nil {
		return err
	}
	a := b.a
	view.DependsOn = appendScanned(a.dependencies(a.st.Tree), b.query)
	if view.Kind != catalog.MaterializedView {
		return nil
	}
	if err := a.requireSealed(a.o.Calls.Routines, true); err != nil {
		return err
	}
	view.GuardsOrder, view.GuardsComparisons = false, a.hasBytes && b.guardsComparisons()
	if err := a.needsInputs(view, owner); err != nil {
		return err
	}
	return a.allowed()
}

// appendScanned adds the relations that a query reads through plain views to those that it names.
func appendScanned(named []delta.RelationID, query plan.Node) []delta.RelationID {
	plan.EachNode(query, func(n plan.Node) {
		if s, ok := n.(*plan.Scan); ok {
			named = appendID(named, s.Relation.ID)
		}
	})
	return named
}
