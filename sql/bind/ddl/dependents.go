package ddl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// dependency gathers the objects that depend on what a statement drops. Each is listed once, before the objects that depend on it in turn.
// The parameter on of its methods describes, for messages, the object on which they depend.
type dependency struct {
	a    *checker
	gone []*catalog.Relation // the relations that the statement drops itself, or that are in list already
	list []plan.Dependent
}

// view notes a view with what depends on it.
func (d *dependency) view(v *catalog.Relation, on string) {
	if v.Kind == catalog.Rejected || slices.Contains(d.gone, v) {
		return
	}
	d.gone = append(d.gone, v)
	text := d.a.Describe(v)
	d.list = append(d.list, plan.Dependent{Text: text, Relation: v, On: on})
	d.readers(v, text)
}

// readers notes the views and policies that read a relation.
func (d *dependency) readers(r *catalog.Relation, on string) {
	for _, v := range d.a.o.Catalog.Dependents(r.ID) {
		d.view(v, on)
	}
	d.policies(on, nil, func(b *bind.Bound) bool { return b.Names(r) })
}

// foreignKeys notes the foreign keys of other tables that refer to a table.
func (d *dependency) foreignKeys(r *catalog.Relation, on string) {
	for _, c := range d.a.o.Catalog.Referring(r.ID) {
		if slices.Contains(d.gone, c) {
			continue
		}
		for _, fk := range c.ForeignKeys {
			if fk.Table == r.ID {
				d.list = append(d.list, plan.Dependent{Text: "constraint " + parse.QuoteName(fk.Name) + " on " + d.a.Describe(c), Relation: c, Constraint: fk.Name, On: on})
			}
		}
	}
}

// defaults notes the columns of tables that stay whose values come from a sequence. They lose their default with it.
func (d *dependency) defaults(sequence delta.RelationID, on string) {
	for _, t := range d.a.o.Catalog.Users(sequence) {
		if !slices.Contains(d.gone, t) {
			d.defaultsAmong(t, t.Columns, sequence, on)
		}
	}
}

// defaultsAmong is defaults for some columns of the table t.
func (d *dependency) defaultsAmong(t *catalog.Relation, columns []catalog.Column, sequence delta.RelationID, on string) {
	for i := range columns {
		if slices.Contains(columns[i].Uses(), sequence) {
			d.list = append(d.list, plan.Dependent{Text: "default value for column " + parse.QuoteName(columns[i].Name) + " of " + d.a.Describe(t), On: on})
		}
	}
}

// relation notes all that depends on a dropped relation.
func (d *dependency) relation(r *catalog.Relation, on string) {
	d.foreignKeys(r, on)
	d.readers(r, on)
	if r.Kind == catalog.Sequence {
		d.defaults(r.ID, on)
	}
	for i := range r.Columns {
		d.ownedSequences(r.Columns[i].Owns...)
	}
}

// ownedSequences notes all that depends on the sequences that are dropped with a column, except the parts of the relations in d.gone.
func (d *dependency) ownedSequences(ids ...delta.RelationID) {
	for _, id := range ids {
		if s, ok := d.a.o.Catalog.ByID(id); ok {
			d.defaults(id, d.a.Describe(s))
			d.readers(s, d.a.Describe(s))
		}
	}
}

// sequencesOfColumn notes all that depends on the sequences that x drops with a column or with its identity. The table itself stays, so its
// policies and the defaults of its other columns count too.
func (d *dependency) sequencesOfColumn(x *alteration, column int, ids ...delta.RelationID) {
	d.ownedSequences(ids...)
	others := slices.Delete(slices.Clone(x.rel.Columns), column, column+1)
	for _, id := range ids {
		if s, ok := d.a.o.Catalog.ByID(id); ok {
			d.defaultsAmong(x.out.Old, others, id, d.a.Describe(s))
			d.policies(d.a.Describe(s), x.out.Old, func(b *bind.Bound) bool { return b.Names(s) })
		}
	}
}

// maxReported bounds the dependents that an error lists (MAX_REPORTED_DEPS).
const maxReported = 100

// severalObjects is what a message calls more than one.
const severalObjects = "desired object(s)"

// restrict fails when anything depends on what is dropped, which what names.
func (d *dependency) restrict(what string) error {
	if len(d.list) == 0 {
		return nil
	}
	var lines []string
	for _, one := range d.list[:min(len(d.list), maxReported)] {
		lines = append(lines, one.Text+" depends on "+one.On)
	}
	if more := len(d.list) - maxReported; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d other objects (see server log for list)", more))
	}
	it := "it"
	if what == severalObjects {
		it = "them"
	}
	hint := strings.TrimSpace("Use DROP ... CASCADE to drop the dependent objects too. " + d.adviceToCopy())
	return errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s because other objects depend on %s", what, it).
		WithDetail("%s", strings.Join(lines, "\n")).WithHint("%s", hint)
}

// adviceToCopy warns of the views in the list whose rows would be lost for good, or returns "".
func (d *dependency) adviceToCopy() string {
	var views []*catalog.Relation
	for _, one := range d.list {
		if one.Relation != nil && one.Policy == "" {
			views = append(views, one.Relation)
		}
	}
	return AdviceToCopy(d.a.o.Catalog, views)
}

// policies notes the policies of tables that stay for which uses is true. own is a table whose policies count even without a subquery.
func (d *dependency) policies(on string, own *catalog.Relation, uses func(*bind.Bound) bool) {
	hasDependencies := func(p catalog.Policy) bool { return len(p.DependsOn)+len(catalog.RegclassesIn(p.Using+p.Check)) > 0 }
	for _, r := range d.a.o.Catalog.WithPolicies() {
		mayDepend := r == own || !slices.Contains(d.gone, r) && slices.ContainsFunc(r.Policies, hasDependencies)
		if !mayDepend {
			continue
		}
		_, texts := bind.Texts(r)
		for _, t := range texts {
			one := plan.Dependent{Text: "policy " + parse.QuoteName(t.Name) + " on " + d.a.Describe(r), Relation: r, Policy: t.Name, On: on}
			if t.Part == bind.PolicyPart && !slices.Contains(d.list, one) && d.a.holds(t, uses) {
				d.list = append(d.list, one)
			}
		}
	}
}

// holds reports whether a stored text binds, and has a property.
func (a *checker) holds(t bind.Text, property func(*bind.Bound) bool) bool {
	b, err := t.Bind(a.o.Catalog)
	return err == nil && property(b)
}

// viewsThat lists the views that read a relation and whose query has a property.
func (a *checker) viewsThat(r *catalog.Relation, property func(*bind.Bound) bool) []*catalog.Relation {
	return slices.DeleteFunc(a.o.Catalog.Dependents(r.ID), func(v *catalog.Relation) bool {
		return v.Query == "" || !a.holds(bind.Text{SQL: &v.Query, Of: v}, property)
	})
}

// users notes the views and policies that read a relation and have a property.
func (d *dependency) users(r *catalog.Relation, on string, property func(*bind.Bound) bool) {
	for _, v := range d.a.viewsThat(r, property) {
		d.view(v, on)
	}
	d.policies(on, r, property)
}
