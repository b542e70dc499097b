package ddl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// dependency gathers what depends on dropped things, each once, what is nearest first.
type dependency struct {
	a    *checker
	gone []*catalog.Relation // dropped anyway, or listed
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

// readers notes the views that read a relation.
func (d *dependency) readers(r *catalog.Relation, on string) {
	for _, v := range d.a.o.Catalog.Dependents(r.ID) {
		d.view(v, on)
	}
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
		if slices.Contains(d.gone, t) {
			continue
		}
		for i := range t.Columns {
			if slices.Contains(t.Columns[i].Uses(), sequence) {
				d.list = append(d.list, plan.Dependent{Text: "default value for column " + parse.QuoteName(t.Columns[i].Name) + " of " + d.a.Describe(t), On: on})
			}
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
		for _, id := range r.Columns[i].Owns {
			if s, ok := d.a.o.Catalog.ByID(id); ok {
				d.defaults(id, d.a.Describe(s))
			}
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
	return errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s because other objects depend on %s", what, it).
		WithDetail("%s", strings.Join(lines, "\n")).WithHint("Use DROP ... CASCADE to drop the dependent objects too.")
}

// readersOf lists the views whose query names a column of a relation.
func (a *checker) readersOf(r *catalog.Relation, column int) (views []*catalog.Relation, err error) {
	for _, v := range a.o.Catalog.Dependents(r.ID) {
		if v.Kind == catalog.Rejected {
			continue
		}
		if named, err := a.ViewNames(v, r, column); err != nil {
			return nil, err
		} else if named {
			views = append(views, v)
		}
	}
	return views, nil
}
