package bind

import (
	"cmp"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// need is the privileges that a role must have on one relation for a statement to run. A superuser's statement has no needs, and the
// methods that add to a need do nothing on nil.
//
// Needs are collected while names are resolved and checked at the end of Analyze, so that an invalid statement reports its own error first,
// as in PostgreSQL (ExecCheckRTPerms).
type need struct {
	who      *auth.Subject
	relation *catalog.Relation
	access   *catalog.Access // the grants that decide; nil refuses the role
	rights   catalog.Right
	// any is set when one of the rights is enough.
	any bool
	// refused, unless nil, is the error to report whatever the role has been granted.
	refused error
	// whole asks for the rights on all columns when there is none on the relation.
	whole bool
	// read, inserted and updated are the columns that the statement names, by their places.
	read, inserted, updated []int
}

// needs notes what the statement does with a relation; nil when nothing can be refused.
func (a *analyzer) needs(r *catalog.Relation, rights catalog.Right) *need {
	if a.o.As == nil || a.o.As.Super || r == nil {
		return nil
	}
	n := &need{who: a.o.As, relation: r, access: &r.Access, rights: rights}
	// Rejected records have the grants of their table, unless row security hides rows of that table from the role.
	if r.Kind == catalog.Rejected {
		n.access = nil
		if of, ok := a.o.Catalog.ByID(r.Of); ok && a.o.As.Bypasses(of) {
			n.access = &of.Access
		}
	}
	*a.demands = append(*a.demands, n)
	a.o.Calls.Reads = append(a.o.Calls.Reads, auth.Read{Role: a.o.As.Role.OID, Relation: r})
	return n
}

// reads notes that a column is read; i is its place.
func (n *need) reads(i int) {
	if n == nil {
		return
	}
	n.rights |= catalog.Select
	if !slices.Contains(n.read, i) {
		n.read = append(n.read, i)
	}
}

// inserts and updates note that columns are given values.
func (n *need) inserts(columns []int) {
	if n != nil {
		n.inserted = append(n.inserted, columns...)
	}
}

func (n *need) updates(columns []int) {
	if n != nil {
		n.updated = append(n.updated, columns...)
	}
}

// and adds privileges to the need.
func (n *need) and(rights catalog.Right) {
	if n != nil {
		n.rights |= rights
	}
}

// of makes n record each read of the item's columns, and returns the item.
func (it *item) of(n *need) *item {
	if n != nil {
		for i := range it.columns {
			it.columns[i].need = n
		}
	}
	return it
}

// through notes the privileges that a write through a view needs on the relation below the view. a is the analyzer of the view's query.
func (a *analyzer) through(r *catalog.Relation) {
	if n := a.needs(r, a.writing|catalog.Select); n != nil {
		n.whole = true
	}
}

// ofView returns columns of a written table as those of the view that it is written through.
func (a *analyzer) ofView(columns []int) []int {
	if a.into == nil || a.wants == nil {
		return columns
	}
	var out []int
	for i, e := range a.into.columns {
		if c, ok := e.(*expr.Column); ok && slices.Contains(columns, c.Index) {
			out = append(out, i)
		}
	}
	return out
}

func assigned(list []plan.SetColumn) (out []int) {
	for _, s := range list {
		out = append(out, s.Column)
	}
	return out
}

// calls notes that the statement calls a function. Everybody may, until somebody revokes it.
func (a *analyzer) calls(f *expr.Func) {
	if a.o.As == nil || a.o.As.Super || !a.o.Catalog.HasBuiltins() {
		return
	}
	if of, _ := a.o.Catalog.Builtin(catalog.ClassFunction, uint32(f.OID)); !a.o.As.May(&of, catalog.ClassFunction, catalog.Execute) {
		*a.demands = append(*a.demands, &need{refused: errs.SQL(codes.InsufficientPrivilege, "permission denied for function %s", f.Name)})
	}
}

// follows notes that the owner of a materialized view must still be allowed to read its inputs, because the view keeps showing their new
// rows. The same holds for each materialized view among those inputs.
func (a *analyzer) follows(v *catalog.Relation) error {
	if a.o.As == nil || v.Kind != catalog.MaterializedView || v.Owner == 0 {
		return nil
	}
	views := []*catalog.Relation{v}
	for i := 0; i < len(views); i++ {
		owner := a.o.As.Roles.Subject(views[i].OwnerID(), a.o.Catalog.OwnDatabase())
		if owner == nil || owner.Super {
			continue
		}
		if err := a.needsInputs(views[i], owner); err != nil {
			return err
		}
		for _, id := range views[i].DependsOn {
			in, ok := a.o.Catalog.ByID(id)
			isOwnedView := ok && in.Kind == catalog.MaterializedView && in.Owner != 0
			if isOwnedView && in.PartOf == 0 && !slices.Contains(views, in) {
				views = append(views, in)
			}
		}
	}
	return nil
}

// CheckReplaceable fails if the owner of a materialized view may no longer read its inputs. The view has gone on following them, and a new
// query would uncover those rows: it may keep them, and they are in the past of the view and of its readers.
func (b *Binder) CheckReplaceable(view *catalog.Relation) error {
	a := newAnalyzer(b.a.st, b.a.o)
	if a.follows(view) != nil { // A view whose query no longer binds must remain replaceable.
		return nil
	}
	if denied, ok := errors.AsType[*errs.Error](a.allowed()); ok {
		return denied.WithDetail("The owner of materialized view %q may no longer read what its present query reads.", view.Name).
			WithHint("Grant the privilege again, give the view to another role, or drop it.")
	}
	return nil
}

// needsInputs notes that an owner must be allowed to read the inputs of a view. They include the tables below its plain views.
func (a *analyzer) needsInputs(v *catalog.Relation, owner *auth.Subject) error {
	if owner == nil || owner.Super {
		return nil
	}
	uses, err := a.usesOf(v)
	if err != nil {
		return err
	}
	for _, id := range v.DependsOn {
		r, ok := a.o.Catalog.ByID(id)
		if !ok {
			continue
		}
		n := &need{who: owner, relation: r, access: &r.Access, rights: catalog.Select}
		if !owner.Bypasses(r) {
			n.refused = errs.SQL(codes.InsufficientPrivilege, "materialized view %q shows rows of %q that policies hide from its owner", v.Name, r.Name).
				WithHint("Give the view to a role that sees them all, or drop it.")
		}
		for _, u := range uses {
			if u.of(r) {
				n.reads(u.place())
			}
		}
		*a.demands = append(*a.demands, n)
	}
	return nil
}

// allowed fails when a need of the statement is not met.
func (a *analyzer) allowed() error {
	for _, n := range *a.demands {
		if n.refused != nil {
			return n.refused
		}
		if !n.met() {
			return Denied(n.relation)
		}
	}
	return nil
}

func (n *need) met() bool {
	if n.access == nil {
		return false
	}
	missing := n.rights &^ n.who.HeldOn(n.relation, n.access, n.rights)
	if missing == 0 {
		return true
	}
	if n.any {
		return missing != n.rights
	}
	if missing&^(catalog.Select|catalog.Insert|catalog.Update) != 0 {
		return false
	}
	// A privilege that is missing on the relation may still be granted on the columns that the statement uses.
	has := func(right catalog.Right, places []int) bool { return missing&right == 0 || n.columns(places, right) }
	return has(catalog.Select, n.read) && has(catalog.Insert, n.inserted) && has(catalog.Update, n.updated)
}

// columns reports whether the role has a right on all of some columns; on any column when none is named.
func (n *need) columns(places []int, right catalog.Right) bool {
	columns := n.relation.Columns
	if n.whole {
		return !slices.ContainsFunc(columns, func(c catalog.Column) bool { return !c.Hidden && !n.who.MayColumn(&c, right) })
	}
	if len(places) == 0 {
		return slices.ContainsFunc(columns, func(c catalog.Column) bool { return n.who.MayColumn(&c, right) })
	}
	return !slices.ContainsFunc(places, func(i int) bool {
		return i < 0 || i >= len(columns) || !n.who.MayColumn(&columns[i], right)
	})
}

// Denied returns the error for a missing privilege on a relation (42501).
func Denied(r *catalog.Relation) error {
	return errs.SQL(codes.InsufficientPrivilege, "permission denied for %s %s", KindWord(r), r.Name)
}

// KindWord returns the word for a relation's kind in a privilege error.
func KindWord(r *catalog.Relation) string {
	switch r.Kind {
	case catalog.Raw, catalog.Rejected:
		return "foreign table"
	}
	return r.Kind.Word()
}

// schemaAllows fails when the role has no right on a schema that is there.
func (a *analyzer) schemaAllows(name string, right catalog.Right) error {
	if a.o.As == nil || a.o.As.Super || name == catalog.TemporarySchema {
		return nil
	}
	if ns, ok := a.o.Catalog.Namespace(name); ok && !a.o.As.May(&ns.Access, catalog.ClassSchema, right) {
		return errs.SQL(codes.InsufficientPrivilege, "permission denied for schema %s", name)
	}
	return nil
}

// inTheNameOf switches the analyzer to the role of a view's owner. For a view with security_invoker it switches to the role that runs the
// statement, also below another owner's view.
func (a *analyzer) inTheNameOf(v *catalog.Relation) error {
	if a.o.As == nil || a.o.Stored { // a stored text is bound for its meaning, without roles
		return nil
	}
	if v.Options["security_invoker"] == "true" || v.Options["security_invoker"] == "on" {
		a.o.As = cmp.Or(a.o.reader, a.o.As)
		return nil
	}
	owner := a.o.As.Roles.Subject(v.OwnerID(), a.o.Catalog.OwnDatabase())
	if owner == nil {
		return errs.SQL(codes.UndefinedObject, "the owner of %s %q does not exist any more", v.Kind.Word(), v.Name).
			WithHint("Assign a new owner with ALTER VIEW ... OWNER TO.")
	}
	a.o.reader, a.o.As = cmp.Or(a.o.reader, a.o.As), owner
	if v.Kind == catalog.MaterializedView {
		a.o.reader = nil
	}
	return nil
}

// lockRights returns the privileges of which LOCK TABLE needs any one (LockTableAclCheck).
func lockRights(mode int) catalog.Right {
	const accessShare, rowExclusive = 0, 2
	switch mode {
	case accessShare:
		return catalog.Select
	case rowExclusive:
		return catalog.Insert | catalog.Update | catalog.Delete | catalog.Truncate
	}
	return catalog.Update | catalog.Delete | catalog.Truncate
}

// verbRights are what a statement needs on its target.
var verbRights = [...]catalog.Right{inserting: catalog.Insert, updating: catalog.Update, deleting: catalog.Delete, truncating: catalog.Truncate, copying: catalog.Insert}
