package postgres

import (
	"context"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// generated is a generated column that the source does not send.
type generated struct {
	Number  int16  `json:"number"`
	Name    string `json:"name"`
	Formula uint32 `json:"formula"`
	// Computed says that the table here computes the column.
	Computed bool `json:"computed,omitempty"`
}

func computes(rel *catalog.Relation, name string) bool {
	return rel != nil && placeOf(rel, name) >= 0 && rel.Columns[placeOf(rel, name)].Generated != ""
}

// generated lists the definition's generated columns for a table that has not followed them before. It is never nil.
func (d *definition) generated(rel *catalog.Relation) []generated {
	out := []generated{}
	for _, a := range d.Attributes {
		if a.Generated && !a.Published && !a.Dropped {
			out = append(out, generated{a.Number, a.Name, a.Formula, computes(rel, a.Name)})
		}
	}
	return out
}

// computable reports whether a formula gives the same values here as on the source, and warns when it may not.
func (d *definer) computable(ctx context.Context, def *definition, a attribute) (bool, error) {
	reason := ""
	if a.Collated {
		reason = "it depends on a collation of the source"
	}
	for _, number := range append(slices.Clip(a.Inputs), a.Number) {
		input := def.Attributes[number-1]
		t, err := d.typeOf(ctx, input.Type, input.Mod)
		if err != nil {
			return false, err
		}
		if t.lacking {
			reason = "it uses the type " + t.source
		}
	}
	if reason != "" {
		d.warn(fmt.Sprintf("left out: generated column %q of table %q (%s)", a.Name, def.Name, reason),
			"PostgreSQL 18 sends its values with the publication's option publish_generated_columns.")
	}
	return reason == "", nil
}

// computed lists the source's generated columns that a table computes here.
func (d *definition) computed(rel *catalog.Relation) (columns []column) {
	for _, g := range d.generated(rel) {
		if g.Computed {
			columns = append(columns, d.Attributes[g.Number-1].column)
		}
	}
	return columns
}

// followGenerated drops the generated columns that are gone or have another formula. addGenerated adds the latter again. A renamed column
// gives up its name here, and renameGenerated gives it the new one, because columns may exchange their names.
func (a *alteration) followGenerated(ctx context.Context, columns []column) error {
	if a.t.Generated == nil {
		a.t.Generated = a.def.generated(a.relation())
	}
	kept := []generated{}
	for _, g := range a.t.Generated {
		now, change := a.def.Attributes[g.Number-1], ""
		switch name := sql.Quote(g.Name); {
		case now.Published && now.Name == g.Name: // add keeps the column, for the values that the source now sends
		case now.Dropped || now.Published || now.Formula != g.Formula:
			change = "DROP COLUMN " + name
		case now.Name == g.Name || !g.Computed || !computes(a.relation(), g.Name):
			kept = append(kept, generated{g.Number, now.Name, g.Formula, g.Computed})
		case g.Name != interimName(g.Number) && a.needsName(columns, g.Name):
			change = "RENAME COLUMN " + name + " TO " + interimName(g.Number)
			kept = append(kept, generated{g.Number, interimName(g.Number), g.Formula, g.Computed})
		default:
			kept = append(kept, g)
		}
		if change != "" && g.Computed && computes(a.relation(), g.Name) {
			if err := a.alter(ctx, change); err != nil {
				return err
			}
		}
	}
	a.t.Generated = kept
	return nil
}

// needsName reports whether one of the stream's columns has a name, or one of the source's attributes.
func (a *alteration) needsName(columns []column, name string) bool {
	return slices.ContainsFunc(columns, func(c column) bool { return c.Name == name }) ||
		slices.ContainsFunc(a.def.Attributes, func(at attribute) bool { return at.Name == name })
}

// renameGenerated gives the generated columns the names that they have in the source's catalog. While the stream has older columns than
// that catalog, they may use the same names, so it waits.
func (a *alteration) renameGenerated(ctx context.Context, columns []column) error {
	if !sameShape(columns, a.def.columns()) {
		return nil
	}
	for i, g := range a.t.Generated {
		now := a.def.Attributes[g.Number-1]
		if now.Name == g.Name {
			continue
		}
		if err := a.alter(ctx, "RENAME COLUMN "+sql.Quote(g.Name)+" TO "+now.quoted()); err != nil {
			return err
		}
		a.t.Generated[i].Name = now.Name
	}
	return nil
}

// addGenerated adds the new generated columns before an attribute. While the stream has older columns than the catalog, a formula may mean other
// columns by their names, so it waits.
func (a *alteration) addGenerated(ctx context.Context, columns []column, before int16) error {
	if !sameShape(columns, a.def.columns()) {
		return nil
	}
	for _, g := range a.def.generated(a.relation()) {
		if g.Number >= before || slices.ContainsFunc(a.t.Generated, func(known generated) bool { return known.Number == g.Number }) {
			continue
		}
		if !a.def.listed() && !a.has(g.Name) {
			var err error
			if g.Computed, err = a.addFormula(ctx, a.def.Attributes[g.Number-1]); err != nil {
				return err
			}
		}
		a.t.Generated = append(a.t.Generated, g)
	}
	return nil
}

func (a *alteration) addFormula(ctx context.Context, at attribute) (added bool, _ error) {
	if ok, err := a.computable(ctx, a.def, at); !ok {
		return false, err
	}
	t, err := a.columnType(ctx, a.def, at.column)
	if err != nil {
		return false, err
	}
	if err = a.alter(ctx, "ADD COLUMN "+at.quoted()+" "+t.name+t.collate+" GENERATED ALWAYS AS ("+t.translate(at.Expression)+") STORED"); err != nil {
		a.warn(fmt.Sprintf("left out: generated column %q of table %q (%v)", at.Name, a.def.Name, err), "")
	}
	return err == nil, nil
}

// checkComputed raises the alarm if a formula has failed for a row that was just written.
func (to target) checkComputed() {
	if to.Uncomputed != nil {
		to.alarm("a generated column is NULL in a row for which it cannot be computed (%.200s)", to.Uncomputed)
		to.Uncomputed = nil
	}
}
