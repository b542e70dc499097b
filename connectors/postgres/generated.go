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

// followGenerated renames generated columns, and drops those that are gone or have another formula. addGenerated adds the latter again.
func (a *alteration) followGenerated(ctx context.Context) error {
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
		default:
			if kept = append(kept, generated{g.Number, now.Name, g.Formula, g.Computed}); now.Name != g.Name {
				change = "RENAME COLUMN " + name + " TO " + now.quoted()
			}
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
		if at := a.def.Attributes[g.Number-1]; !a.def.listed() && !a.has(g.Name) {
			t, err := a.columnType(ctx, a.def, at.column)
			if err != nil {
				return err
			}
			err = a.alter(ctx, "ADD COLUMN "+at.quoted()+" "+t.name+" GENERATED ALWAYS AS ("+t.translate(at.Expression)+") STORED")
			if g.Computed = err == nil; !g.Computed {
				a.warn(fmt.Sprintf("left out: generated column %q of table %q (%v)", g.Name, a.def.Name, err), "")
			}
		}
		a.t.Generated = append(a.t.Generated, g)
	}
	return nil
}
