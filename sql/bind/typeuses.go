package bind

import (
	"slices"
	"strconv"
	"strings"

	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// typeUse is a place in a stored text that spells a user's type: its name, or a literal of an enum.
type typeUse struct {
	at      int32
	named   *catalog.UserType
	literal *expr.Const
}

func (a *analyzer) noteType(u typeUse) {
	if a.typeUses != nil {
		*a.typeUses = append(*a.typeUses, u)
	}
}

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

func (c TypeChange) options() Options {
	return Options{Catalog: c.Catalog, SearchPath: []string{"public"}, As: auth.NewRoles(nil).Root(), Stored: true}
}

// Query rewrites the query of a view.
func (c TypeChange) Query(view *catalog.Relation) (Respelled, error) {
	a, sel, err := (&analyzer{o: c.options()}).viewAnalyzer(view)
	if err != nil {
		return Respelled{}, err
	}
	a.typeUses = &[]typeUse{}
	q, err := a.query(sel, nil, nil)
	if err != nil {
		return Respelled{}, err
	}
	text, err := c.respell(view.Query, *a.typeUses)
	return Respelled{text, c.queryReadsLabels(q)}, err
}

// Expression rewrites an expression over a relation's columns. into is the column that takes its value, or nil.
func (c TypeChange) Expression(text string, over *catalog.Relation, into *catalog.Column) (Respelled, error) {
	var uses []typeUse
	e, err := analyzeText(text, over.Enums, relationScope(over, "", nil), func(a *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		a.o, a.typeUses = c.options(), &uses
		a.o.SearchPath = append(a.o.SearchPath, over.Schema)
		e, err := a.expression(s, n, inPolicy) // which allows the most
		if err != nil || into == nil {
			return e, err
		}
		return a.assign(e, into, parse.Location(n))
	})
	if err != nil {
		return Respelled{}, err
	}
	var out Respelled
	plan.WalkExpr(e, 0, func(e expr.Expr, _ int) { out.LabelsAsText = out.LabelsAsText || c.readsLabels(e) })
	text, err = c.respell(storedPrefix+text, uses)
	out.Text = strings.TrimPrefix(text, storedPrefix)
	return out, err
}

func (c TypeChange) respell(text string, uses []typeUse) (string, error) {
	t, err := newTextEdits(text)
	if err != nil {
		return "", err
	}
	for _, u := range uses {
		first, last := t.dotted(u.at)
		switch {
		case first == nil:
		case u.literal != nil && u.literal.Typ.EnumOID() == c.New.OID():
			next := row.NewEnum(row.Enum{OID: c.New.OID(), Labels: c.New.Labels}).Type()
			if row.IsArray(u.literal.Typ.OID) {
				next = next.Array()
			}
			v, quoted := u.literal.Value, first.Token == pg.Token_SCONST || first.Token == pg.Token_USCONST
			if label := v.Text(next); quoted && label != v.Text(u.literal.Typ) {
				t.replace(first.Start, first.End, "'"+strings.ReplaceAll(label, "'", "''")+"'")
			}
		case u.named != nil && u.named.ID == c.New.ID && (u.named.Name != c.New.Name || u.named.Schema != c.New.Schema):
			if unquoted(text[first.Start:last.End]) != strconv.FormatUint(uint64(c.New.ID), 10) {
				t.replace(first.Start, last.End, parse.QuoteName(c.New.Schema)+"."+parse.QuoteName(c.New.Name))
			}
		}
	}
	return t.text(), nil
}

func (c TypeChange) has(e expr.Expr) bool { return e != nil && e.Type().EnumOID() == c.New.OID() }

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
