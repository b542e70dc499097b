package bind

import (
	"slices"
	"strconv"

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

// respelled is a stored text after a TypeChange.
type respelled struct {
	text string
	// labelsAsText is set when the text's result may depend on how the enum's labels are spelled, as in a cast to or from text.
	labelsAsText bool
}

func (c TypeChange) rewrite(text Text) (out respelled, err error) {
	b, err := text.Bind(c.Catalog)
	if err != nil {
		return out, err
	}
	if b.query != nil {
		out.labelsAsText = c.queryReadsLabels(b.query)
	} else {
		plan.WalkExpr(b.value, 0, func(e expr.Expr, _ int) { out.labelsAsText = out.labelsAsText || c.readsLabels(e) })
	}
	out.text, err = b.edited(func(t *textedit.Editor) {
		for _, u := range b.a.trace.types {
			c.respell(t, u)
		}
	})
	return out, err
}

// RespellAll rewrites texts in place, and returns those whose results depend on how the labels are spelled. A text that fails already is left
// as it is.
func (c TypeChange) RespellAll(texts ...Text) (changed bool, labelsAsText []Text) {
	for _, t := range texts {
		out, err := c.rewrite(t)
		if err != nil {
			continue
		}
		changed = changed || out.text != *t.SQL
		*t.SQL = out.text
		if out.labelsAsText {
			labelsAsText = append(labelsAsText, t)
		}
	}
	return changed, labelsAsText
}

func (c TypeChange) respell(t *textedit.Editor, u typeUse) {
	switch {
	case u.literal != nil && u.literal.Typ.UsesEnum(c.New.OID()):
		next := u.literal.Typ.MapEnums(c.rebind)
		if label := u.literal.Value.Text(next); label != u.literal.Value.Text(u.literal.Typ) {
			t.Literal(u.at, label)
		}
	case c.renames(u.named):
		// A stored expression names the type by its quoted OID, which a rename does not change.
		if first, _ := t.Dotted(u.at); first != nil && t.Source[first.Start:first.End] != `"`+strconv.FormatUint(uint64(c.New.ID), 10)+`"` {
			t.Name(u.at, parse.QuoteName(c.New.Schema)+"."+parse.QuoteName(c.New.Name))
		}
	}
}

// renames reports whether the change gives a type, which may be nil, another name or schema.
func (c TypeChange) renames(t *catalog.UserType) bool {
	if t == nil || t.ID != c.New.ID {
		return false
	}
	return t.Name != c.New.Name || t.Schema != c.New.Schema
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

// isNamedBy reports whether the query of a view names the type.
func (c TypeChange) isNamedBy(view *catalog.Relation) bool {
	b, err := bindView(view, c.Catalog)
	return err == nil && b.UsesType(c.New)
}

// queryParsesLabels reports whether a query converts other values to the enum, as a cast from text does.
func (c TypeChange) queryParsesLabels(q plan.Node) (parses bool) {
	plan.EachNode(q, func(n plan.Node) { parses = parses || c.parsesLabels(n) })
	plan.WalkAll(q, func(e expr.Expr, _ int) {
		switch e := e.(type) {
		case *expr.Cast:
			parses = parses || c.has(e) && !c.has(e.Arg)
		case *expr.Call:
			parses = parses || c.has(e) && slices.ContainsFunc(e.Args, isSpelled)
		}
	})
	return parses
}

// listsLabels reports whether a query calls enum_range or one of its kin for the enum.
func (c TypeChange) listsLabels(q plan.Node) (lists bool) {
	plan.WalkAll(q, func(e expr.Expr, _ int) {
		if call, ok := e.(*expr.Call); ok && slices.Contains([]string{"enum_range", "enum_first", "enum_last"}, call.Func.Name) {
			lists = lists || c.has(call)
		}
	})
	return lists
}

// parsesLabels reports whether a node is a function in FROM that makes values of the enum, as jsonb_to_record does.
func (c TypeChange) parsesLabels(n plan.Node) bool {
	f, ok := n.(*plan.Function)
	if !ok {
		return false
	}
	takesText := func(e expr.Expr) bool { return slices.ContainsFunc(expr.Children(e), isSpelled) }
	if slices.ContainsFunc(plan.Exprs(f), c.mentions) && !slices.ContainsFunc(f.Calls, takesText) {
		return false
	}
	return slices.ContainsFunc(f.OutputTypes(), func(t row.Type) bool { return t.UsesEnum(c.New.OID()) })
}

// isSpelled reports whether an expression is a text or a document, and so may have the name of a label.
func isSpelled(e expr.Expr) bool { return e != nil && row.KindOf(e.Type().OID) == row.KindText }

func (c TypeChange) has(e expr.Expr) bool { return e != nil && e.Type().UsesEnum(c.New.OID()) }

// converts reports whether a function or cast makes text of the enum's values, or makes such values of anything else.
func (c TypeChange) converts(args []expr.Expr, result row.Type) bool {
	if !slices.ContainsFunc(args, c.has) {
		return result.UsesEnum(c.New.OID())
	}
	if result.Nesting() > 0 && result.UsesEnum(c.New.OID()) && slices.ContainsFunc(args, isSpelled) { // as in jsonb_populate_record
		return true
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
			reads = reads || c.parsesLabels(n)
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
