package schemachange

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/views/catalog"
)

// A materialized or published view, an index, a generated column and a check constraint store or guarantee what a function has computed.
// They pin the function's reach (bind.Reach), which is the routines and types that its body uses, directly or not. No catalog record may
// change what those names mean, because a replay of the log would then compute something else. Only a materialized view follows a new body
// or other values of a type (dependents.go).

// pinnedBy returns the reach of each routine whose results a stored text pins.
func pinnedBy(snap *catalog.Snapshot, t bind.Text) (list []*bind.Reach) {
	for _, r := range pinnedRoutines(snap, t) {
		list = append(list, bind.PureReachOf(snap, r))
	}
	return list
}

func pinnedRoutines(snap *catalog.Snapshot, t bind.Text) (list []*catalog.Routine) {
	var ids []delta.RelationID
	switch {
	case t.Part == bind.GeneratedPart, t.Part == bind.CheckPart, t.Part == bind.IndexPart:
		ids = catalog.CalledIn(*t.SQL)
	case t.Part == bind.QueryPart && (t.Of.Kind == catalog.MaterializedView || isPublishedView(snap, t.Of)):
		for _, source := range snap.WithSources(t.Of) {
			ids = append(ids, catalog.CalledIn(source.Query)...)
		}
	}
	for _, id := range ids {
		if r := snap.Routine(id); r != nil {
			list = append(list, r)
		}
	}
	return list
}

func isPublishedView(snap *catalog.Snapshot, view *catalog.Relation) bool {
	return len(snap.Members(func(m *catalog.Member) bool { return m.View == view.ID })) > 0
}

func reaches(x *bind.Reach, r *catalog.Routine) bool {
	_, called := x.Callees[r]
	return called || r != nil && x.Functions[[2]string{r.Schema, r.Name}]
}

// keepsRoutines locks the routines and types that a record uses. It refuses a record that would change what a pinned routine reaches.
func (d *definer) keepsRoutines(r *catalog.Record) error {
	if err := d.lockCalled(r); err != nil || d.respelling {
		return err
	}
	snap := d.s.snapshot()
	switch old := snap.Routine(r.ID); {
	case r.Type != nil:
		return d.keepsType(snap.UserTypeOf(r.Type.OID()), r)
	case r.Routine == nil:
		return d.keepsRowType(r)
	case r.Dropped, old != nil && old.SameBehavior(r.Routine):
		return nil
	default:
		keepsName := old != nil && old.Schema == r.Routine.Schema && old.Name == r.Routine.Name
		return d.unpinned(d.describeRoutine(r.Routine), keepsName, func(x *bind.Reach) bool { return reaches(x, old) || reaches(x, r.Routine) })
	}
}

// allPinned returns the names that any pinned routine reaches, its own among them. No record of a routine may change those, so a
// migration that defines many routines reads the stored texts once.
func allPinned(snap *catalog.Snapshot) *bind.Reach {
	type key struct{ database delta.RelationID }
	return catalog.DerivedAcrossRoutines(snap, key{snap.Within()}, func() *bind.Reach {
		all := &bind.Reach{Functions: map[[2]string]bool{}, Types: map[[2]string]bool{}}
		for _, t := range pinningTexts(snap) {
			for _, x := range pinnedBy(snap, t) {
				maps.Copy(all.Functions, x.Functions)
				maps.Copy(all.Types, x.Types)
				all.Catches = all.Catches || x.Catches
				for r := range x.Callees {
					all.Functions[[2]string{r.Schema, r.Name}] = true
				}
			}
		}
		return all
	})
}

// pinningTexts returns the stored texts of the domains, and of the relations that may pin a routine.
func pinningTexts(snap *catalog.Snapshot) (all []bind.Text) {
	for _, t := range snap.Types() {
		if t.Domain != nil {
			_, texts := bind.DomainTexts(t, snap.Enums())
			all = append(all, texts...)
		}
	}
	for _, r := range snap.Relations() {
		if r.Kind != catalog.System && mayPinRoutine(r) {
			_, texts := bind.Texts(r)
			all = append(all, texts...)
		}
	}
	return all
}

// mayPinRoutine reports whether a relation has a query, an indexed expression, a check that calls a routine, or a generated column.
func mayPinRoutine(r *catalog.Relation) bool {
	callsRoutine := func(c catalog.Check) bool { return catalog.CalledIn(c.Expr) != nil }
	isGenerated := func(c catalog.Column) bool { return c.Generated != "" }
	return r.Query != "" || len(r.Exprs) > 0 || slices.ContainsFunc(r.Checks, callsRoutine) || slices.ContainsFunc(r.Columns, isGenerated)
}

// cannotChange returns the error for a change of what, on which user depends. It returns nil if user is nil.
func (d *definer) cannotChange(what string, user *textOwner) error {
	if user == nil {
		return nil
	}
	return errs.SQL(codes.DependentObjectsStillExist, "cannot change %s because other objects depend on it", what).
		WithDetail("%s depends on %s", user.name, what).WithHint("%s", ddl.AdviceToDetach(d.s.snapshot(), user.view))
}

// unpinned fails if a pinned routine reaches something that is about to change. viewsFollow says that the change leaves all names alone.
func (d *definer) unpinned(what string, viewsFollow bool, concerned func(*bind.Reach) bool) error {
	snap := d.s.snapshot()
	if !snap.HasRoutines() || !concerned(allPinned(snap)) {
		return nil
	}
	user := textUser(snap, noDomain, func(t bind.Text) bool {
		follows := viewsFollow && t.Part == bind.QueryPart && t.Of.Kind == catalog.MaterializedView
		return !follows && !slices.Contains(d.doomed, t.Of.ID) && slices.ContainsFunc(pinnedBy(snap, t), concerned)
	})
	return d.cannotChange(what, user)
}

// callerWithRows returns the owner of a stored text that calls a routine which takes or returns the rows of an entry of pg_class, or nil.
func (d *definer) callerWithRows(class delta.RelationID) *textOwner {
	for _, r := range routinesOfRows(d.s.snapshot(), class) {
		calls := func(t bind.Text) bool { return slices.Contains(catalog.CalledIn(*t.SQL), r.ID) }
		if user := textUser(d.s.snapshot(), noDomain, calls); user != nil {
			return user
		}
	}
	return nil
}

// fieldsUser names an object that depends on the fields of a composite type, or returns "".
func (d *definer) fieldsUser(t *catalog.UserType) string {
	if rel, c := d.typeColumn(t); rel != nil {
		return "column " + c.Name + " of " + rel.Name
	}
	if outer, _ := fieldOfType(d.s.snapshot(), t); outer != nil {
		return "type " + outer.Name
	}
	if user := d.typeUser(t); user != nil {
		return user.name
	}
	if user := d.callerWithRows(delta.RelationID(row.CompositeClass(t.OID()))); user != nil {
		return user.name
	}
	return ""
}

// keepsType refuses a change of a type that a stored row, a stored text or a pinned routine could notice. old is nil for a new type.
func (d *definer) keepsType(old *catalog.UserType, r *catalog.Record) error {
	next, was := r.Type, cmp.Or(old, r.Type)
	if next.Database != d.s.snapshot().Within() {
		return nil
	}
	if err := d.keepsTypeNames(was, next); err != nil {
		return err
	}
	extended := len(was.Labels) < len(next.Labels)
	if !slices.Equal(was.Fields, next.Fields) && !r.Dropped {
		if user := d.fieldsUser(old); user != "" {
			return errs.SQL(codes.FeatureNotSupported, "cannot alter type %q because %s uses it", old.Name, user)
		}
	} else if old != nil && !r.Dropped && keepsNameAndValues(old, next) {
		return nil
	}
	changesValues := old != nil && !r.Dropped && old.Schema == next.Schema && old.Name == next.Name && !next.IsComposite()
	return d.unpinned("type "+was.Name, changesValues, func(x *bind.Reach) bool {
		if extended && !x.Catches { // Only an exception handler can tell that a label was missing.
			return false
		}
		return x.Types[[2]string{was.Schema, was.Name}] || x.Types[[2]string{next.Schema, next.Name}]
	})
}

// keepsNameAndValues reports whether two versions of a type have the same name, domain definition and labels.
func keepsNameAndValues(old, next *catalog.UserType) bool {
	sameName := old.Schema == next.Schema && old.Name == next.Name
	return sameName && reflect.DeepEqual(old.Domain, next.Domain) && reflect.DeepEqual(old.Labels, next.Labels)
}

// keepsRowType refuses a change of a relation's name or columns that a routine could notice, in its body or through the relation's row type.
func (d *definer) keepsRowType(r *catalog.Record) error {
	snap, next := d.s.snapshot(), r.Relation
	old, _ := snap.ByID(r.ID)
	if next != nil && !r.Dropped {
		if err := checkComposites(snap, next); err != nil {
			return err
		}
		forgetDroppedIndexes(next)
		if old == nil {
			old, _ = snap.Lookup(next.Schema, next.Name)
		}
	} else if old != nil {
		if named, _ := snap.Lookup(old.Schema, old.Name); named != old { // It was rewritten under another id.
			return nil
		}
	}
	was, is := cmp.Or(old, next), cmp.Or(next, old)
	if was == nil || !snap.HasRoutines() || was.Database != snap.Within() {
		return nil
	}
	if err := d.keepsBodies(was, is); err != nil {
		return err
	}
	what := was.Kind.Word() + " " + was.Name
	before, after := was.Shown(), is.Shown()
	sameColumn := func(a, b catalog.Column) bool { return a.Name == b.Name && a.Type.Same(b.Type) }
	extends := len(after) >= len(before) && slices.EqualFunc(before, after[:len(before)], sameColumn)
	isAltered := old != nil && !r.Dropped
	keepsName := was.Schema == is.Schema && was.Name == is.Name
	if !extends {
		if err := d.cannotChange(what, d.callerWithRows(was.OID())); err != nil {
			return err
		}
	} else if isAltered && keepsName && len(before) == len(after) {
		return nil
	}
	return d.unpinned(what, false, func(x *bind.Reach) bool {
		return x.Types[[2]string{was.Schema, was.Name}] || x.Types[[2]string{is.Schema, is.Name}]
	})
}

// checkComposites refuses the columns of composite types that cannot be stored.
func checkComposites(snap *catalog.Snapshot, rel *catalog.Relation) error {
	for i := range rel.Columns {
		t := rel.Columns[i].Type
		if t.Composite() != 0 && rel.Kind == catalog.Table && slices.Contains(rel.Key, i) {
			return errs.SQL(codes.FeatureNotSupported, "a primary key cannot have a column of composite type %s", t).WithHint("Use a UNIQUE constraint.")
		}
		if err := ddl.StorableType(snap, t); err != nil {
			return err
		}
	}
	return nil
}

// forgetDroppedIndexes empties the expressions of dropped indexes that need a routine or a composite type, which may be dropped next.
// An index refers to Exprs[i] as -1-i, so no entry can be removed. A stored text names a composite type by its quoted OID, which begins with 1.
func forgetDroppedIndexes(rel *catalog.Relation) {
	for i, x := range rel.Exprs {
		used := slices.ContainsFunc(rel.Indexes, func(index catalog.Index) bool { return index.Where == -1-i || slices.Contains(index.Columns, -1-i) })
		if !used && (catalog.CalledIn(x.Text) != nil || strings.Contains(x.Text, `::"1`)) {
			rel.Exprs, rel.Program = slices.Clone(rel.Exprs), nil
			rel.Exprs[i].Text = "NULL"
		}
	}
}

func (d *definer) lockRoutine(r *catalog.Routine) error {
	if r == nil || catalog.IsTemporary(r.ID) {
		return nil
	}
	return d.take(definitionLocks{routineLock(r.Database, r.Schema, r.Name): true, schemaLock(r.Database, r.Schema): false})
}

// lockCalled locks the routine of a record, and shares the locks of the routines and types that the record needs.
func (d *definer) lockCalled(r *catalog.Record) error {
	if d.unlocked || catalog.IsTemporary(r.ID) || r.Dropped {
		return nil
	}
	snap, needs := d.s.snapshot(), definitionLocks{}
	var ids []delta.RelationID
	var types []catalog.TypeRef
	var texts []bind.Text
	switch {
	case r.Routine != nil:
		if err := d.lockRoutine(snap.Routine(r.ID)); err != nil {
			return err
		}
		if err := d.lockRoutine(r.Routine); err != nil {
			return err
		}
		ids, types = r.Routine.Needs(), r.Routine.Types()
		for _, id := range r.Routine.Uses.Types {
			types = append(types, row.OID(id))
		}
		for _, rel := range cmp.Or(d.s.planned, snap).RelationsUsedBy(r.Routine) {
			needs.share(shapeLock(rel.ID))
		}
	case r.Relation != nil:
		_, texts = bind.Texts(r.Relation)
		for _, t := range r.Relation.Triggers {
			ids = append(ids, t.Function)
		}
	case r.Type != nil && r.Type.Domain != nil:
		_, texts = bind.DomainTexts(r.Type, snap.Enums())
	case r.Type != nil:
		for _, f := range r.Type.Fields {
			types = append(types, f.Type.CatalogOID())
		}
	}
	for _, in := range []*catalog.Snapshot{snap, cmp.Or(d.s.planned, snap)} { // a routine may have been dropped since the plan
		for i := 0; i < len(texts) && in.HasRoutines(); i++ {
			ids = append(ids, catalog.CalledIn(*texts[i].SQL)...)
			for _, x := range pinnedBy(in, texts[i]) {
				needs.shareReach(in, x)
			}
		}
		for _, id := range ids {
			if f := in.Routine(id); f != nil {
				needs.share(routineLock(f.Database, f.Schema, f.Name))
			}
		}
		for _, t := range types {
			if u := in.UserTypeOf(t); u != nil {
				needs.shareType(in, u)
			} else if rel := in.RelationOfType(t); rel != nil {
				needs.share(shapeLock(rel.ID))
			}
		}
	}
	if len(needs) == 0 {
		return nil
	}
	return d.take(needs)
}

func (l definitionLocks) shareReach(snap *catalog.Snapshot, x *bind.Reach) {
	for r := range x.Callees {
		l.share(routineLock(r.Database, r.Schema, r.Name))
	}
	for name := range x.Functions {
		l.share(routineLock(snap.Within(), name[0], name[1]))
	}
	for name := range x.Types {
		if u, ok := snap.Type(name[0], name[1]); ok {
			l.shareType(snap, u)
		} else if rel, ok := snap.Lookup(name[0], name[1]); ok {
			l.share(shapeLock(rel.ID))
		}
	}
}
