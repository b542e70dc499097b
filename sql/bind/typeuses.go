package bind

import (
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// TypeChange rewrites stored texts for a new version of a type, which may have another name or other names for its labels.
type TypeChange struct {
	// Catalog has the type as it is, and New as it is to be.
	Catalog *catalog.Snapshot
	New     *catalog.UserType
}

// Respelled is a stored text after a TypeChange.
type Respelled struct {
	Text string
	// LabelsAsText is set when the text's result may depend on how the enum's labels are spelled, as in a cast to or from text.
	LabelsAsText bool
}

// Respell rewrites a text.
func (c TypeChange) Respell(text Text) (out Respelled, err error) {
	b, err := text.Bind(c.Catalog)
	if err != nil {
		return out, err
	}
	if b.query != nil {
		out.LabelsAsText = c.queryReadsLabels(b.query)
	} else {
		plan.WalkExpr(b.value, 0, func(e expr.Expr, _ int) { out.LabelsAsText = out.LabelsAsText || c.readsLabels(e) })
	}
	out.Text, err = b.edited(func(t *textedit.Editor) {
		for _, u := range b.a.trace.types {
			c.respell(t, u)
		}
	})
	return out, err
}

func (c TypeChange) respell(t *textedit.Editor, u typeUse) {
	switch {
	case u.literal != nil && u.literal.Typ.UsesEnum(c.New.OID()):
		next := u.literal.Typ.MapEnums(c.rebind)
		if label := u.literal.Value.Text(next); label != u.literal.Value.Text(u.literal.Typ) {
			t.Literal(u.at, label)
		}
	case u.named != nil && u.named.ID == c.New.ID && (u.named.Name != c.New.Name || u.named.Schema != c.New.Schema):
		if first, _ := t.Dotted(u.at); first != nil && t.Source[first.Start:first.End] != `"`+strconv.FormatUint(uint64(c.New.ID), 10)+`"` {
			t.Name(u.at, parse.QuoteName(c.New.Schema)+"."+parse.QuoteName(c.New.Name))
		}
	}
}

// rebind returns an enum or an array of enums with the labels that it has after the change.
func (c TypeChange) rebind(t row.Type) row.Type {
	if t.EnumOID() != c.New.OID() {
		return t
	}
	next := row.NewEnum(row.Enum{OID: c.New.OID(), Labels: c.New.Labels}).Type()
	if row.IsArray(t.OID) {
		return next.Array()
	}
	return next
}

// Admits reports whether the query of a view makes values of the type from other values. The type then decides which rows fail.
func (c TypeChange) Admits(view *catalog.Relation) (admits bool) {
	b, err := Text{SQL: &view.Query, Of: view}.Bind(c.Catalog)
	if err != nil {
		return false
	}
	if len(b.a.o.Calls.Routines) > 0 && slices.ContainsFunc(c.Catalog.Routines(), c.isNamedIn) {
		return true
	}
	if c.New.Domain != nil {
		return b.UsesType(c.New)
	}
	plan.EachNode(b.query, func(n plan.Node) {
		if f, ok := n.(*plan.Function); ok && !slices.ContainsFunc(plan.Exprs(f), c.mentions) {
			admits = admits || slices.ContainsFunc(f.OutputTypes(), func(t row.Type) bool { return t.UsesEnum(c.New.OID()) })
		}
	})
	plan.WalkAll(b.query, func(e expr.Expr, _ int) {
		switch e := e.(type) {
		case *expr.Cast:
			admits = admits || c.has(e) && !c.has(e.Arg)
		case *expr.Call:
			admits = admits || c.has(e) && slices.ContainsFunc(e.Args, isSpelled)
		}
	})
	return admits
}

// isNamedIn reports whether the body of a routine may name the type. A body is resolved only when it runs, and may call any other routine.
func (c TypeChange) isNamedIn(r *catalog.Routine) bool {
	return strings.Contains(strings.ToLower(r.Body), strings.ToLower(c.New.Name))
}

// isSpelled reports whether an expression is a text or a document, and so may have the name of a label.
func isSpelled(e expr.Expr) bool { return e != nil && row.KindOf(e.Type().OID) == row.KindText }

func (c TypeChange) has(e expr.Expr) bool { return e != nil && e.Type().UsesEnum(c.New.OID()) }

// converts reports whether a function or cast makes text of the enum's values, or makes such values of anything else.
func (c TypeChange) converts(args []expr.Expr, result row.Type) bool {
	if !slices.ContainsFunc(args, c.has) {
		return result.EnumOID() == c.New.OID()
	}
	return row.KindOf(result.OID) == row.KindText || row.KindOf(row.ElementOf(result.OID)) == row.KindText
}

func (c TypeChange) readsLabels(e expr.Expr) bool {
	switch e := e.(type) {
	case *expr.Cast:
		return c.converts([]expr.Expr{e.Arg}, e.To)
	case *expr.Call:
		return c.converts(e.Args, e.Typ)
	case *expr.Record: // a record holds the labels of its fields
		return slices.ContainsFunc(e.Fields, c.has)
	}
	return false
}

func (c TypeChange) queryReadsLabels(q plan.Node) (reads bool) {
	plan.WalkAll(q, func(e expr.Expr, _ int) { reads = reads || c.readsLabels(e) })
	plan.EachNode(q, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Aggregate:
			for _, call := range n.Calls {
				reads = reads || c.converts(call.Args, call.Typ) && !picks(call.Args, call.Typ)
			}
		case *plan.Match:
			for _, call := range n.Aggregates() {
				reads = reads || c.converts(call.Args, call.Typ) && !picks(call.Args, call.Typ)
			}
		case *plan.Window:
			for _, call := range n.Calls {
				reads = reads || c.converts(call.Args, call.Typ) && !picks(call.Args, call.Typ)
			}
		case *plan.Function:
			for _, t := range n.OutputTypes() {
				reads = reads || t.EnumOID() == c.New.OID() && !slices.ContainsFunc(plan.Exprs(n), c.mentions)
			}
		}
	})
	return reads
}

// picks reports whether an aggregate returns a value of its first argument's text type, as first(name, mood) does.
func picks(args []expr.Expr, result row.Type) bool {
	return len(args) > 0 && args[0].Type().OID == result.OID && result.OID != row.JSON && result.OID != row.JSONB
}

// mentions reports whether any part of an expression has the enum as its type.
func (c TypeChange) mentions(e expr.Expr) (found bool) {
	plan.WalkExpr(e, 0, func(e expr.Expr, _ int) { found = found || c.has(e) })
	return found
}
