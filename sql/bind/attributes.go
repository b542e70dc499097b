package bind

import (
	"slices"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// AttributeChange is a new version of a composite type that has gained attributes.
type AttributeChange struct{ Old, New *catalog.UserType }

// Type returns what becomes of a type that may contain the composite type.
func (c AttributeChange) Type(t row.Type) row.Type {
	return t.WithAttributes(c.New.OID(), c.New.Fields)
}

// Respelling returns what gives the literals and each ROW(…) of the type a NULL for each new attribute, and keeps the attributes out of
// each *.
func (c AttributeChange) Respelling(before *catalog.Snapshot) Respelling {
	return Respelling{before: before, prepare: c.writeOutStars, edit: c.respell}
}

// Concerns reports whether a text has values of the type.
func (c AttributeChange) Concerns(b *Bound) (concerns bool) {
	visit := func(e expr.Expr, _ int) { concerns = concerns || e.Type().UsesComposite(c.New.OID()) }
	if b.query != nil {
		plan.WalkAll(b.query, visit)
	} else {
		plan.WalkExpr(b.value, 0, visit)
	}
	return concerns
}

func (c AttributeChange) writeOutStars(b *Bound, t *textedit.Editor) {
	if !c.Concerns(b) {
		return
	}
	for at, columns := range b.a.trace.openStars {
		t.Name(at, columns)
	}
	for at, fields := range b.a.trace.rowStars {
		dot := findRowStar(t, at)
		if dot < 0 {
			continue
		}
		list := make([]string, len(fields))
		for i, name := range fields {
			list[i] = t.Source[at:t.Tokens[dot].End] + parse.QuoteName(name)
		}
		t.Replace(at, t.Tokens[dot+1].End, strings.Join(list, ", "))
	}
}

// findRowStar returns the number of the token of the last dot in the (value).* at a location, or -1.
func findRowStar(t *textedit.Editor, at int32) int {
	closing := t.Closing(at)
	if closing == nil {
		return -1
	}
	from, _ := t.Index(closing.Start)
	for i := from; i+1 < len(t.Tokens); i++ {
		if t.Tokens[i].Token == pg.Token_ASCII_46 && t.Tokens[i+1].Token == pg.Token_ASCII_42 { // a dot and a *
			return i
		}
	}
	return -1
}

func (c AttributeChange) respell(a *analyzer, t *textedit.Editor) {
	for _, u := range a.trace.types {
		if u.literal != nil && u.literal.Typ.UsesComposite(c.New.OID()) {
			next := a.o.Catalog.Enums().Bind(c.Type(u.literal.Typ))
			t.Literal(u.at, row.Widen(next, u.literal.Value).Text(next))
		}
	}
	nulls := strings.Join(slices.Repeat([]string{"NULL"}, len(c.New.Fields)-len(c.Old.Fields)), ", ")
	if len(c.Old.Fields) > 0 {
		nulls = ", " + nulls
	}
	for at, to := range a.trace.composites {
		if closing := t.Closing(at); closing != nil && to.Composite() == c.New.OID() {
			t.Replace(closing.Start, closing.Start, nulls)
		}
	}
}
