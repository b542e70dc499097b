package ddl

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// ALTER TABLE copies a table into a successor. A stream keeps its identity instead, and its stored events are restated (catalog.Restatement).
// Every member computes that by itself, so its expressions are stored as text, and must give the same result each time.

// backfillOption of a new column says whether the stored records fill it.
const backfillOption = "backfill"

// takeBackfill returns a column's definition without that option, and the option's value.
func (x *alteration) takeBackfill(def *pg.ColumnDef) (_ *pg.ColumnDef, backfills bool, _ error) {
	i := slices.IndexFunc(def.Fdwoptions, func(n *pg.Node) bool { return n.GetDefElem().GetDefname() == backfillOption })
	if i < 0 || x.rel.Kind != catalog.Stream {
		return def, x.rel.Kind == catalog.Stream, nil
	}
	value, err := (&option{kind: optionBool}).read(def.Fdwoptions[i].GetDefElem())
	def = proto.CloneOf(def)
	def.Fdwoptions = slices.Delete(def.Fdwoptions, i, i+1)
	return def, value == "true", err
}

// convertEvents arranges for a column of a stream to get the value e in each stored event. using is the clause that e is from, or nil.
func (x *alteration) convertEvents(i int, e expr.Expr, using *pg.Node) (err error) {
	if using == nil {
		using = pg.MakeColumnRefNode([]*pg.Node{pg.MakeStrNode(x.out.Old.Columns[i].Name)}, -1)
	}
	c := plan.Conversion{SetColumn: plan.SetColumn{Column: i, Expr: e}}
	if _, err := x.a.Expression(using, x.out.Old, bind.GeneratedExpr); err != nil {
		return err
	}
	if c.Text, err = x.a.repeatableText(using, e); err != nil {
		return err
	}
	x.out.Convert = append(x.out.Convert, c)
	return nil
}

// EventCondition checks a condition over the events of a stream, and returns its stored text.
func EventCondition(text string, stream *catalog.Relation, o bind.Options) (string, error) {
	list, err := parse.Parse("SELECT WHERE " + text)
	if err != nil {
		return "", parse.WithoutPosition(err)
	}
	n := list[0].Tree.GetSelectStmt().GetWhereClause()
	if len(list) != 1 || n == nil || !isOnlyWhere(list[0].Tree.GetSelectStmt()) {
		return "", errs.SQL(codes.Syntax, "%.100q is not one condition", text)
	}
	a := newChecker(bind.NewBinder(list[0], o))
	e, err := a.Expression(n, stream, bind.FilterExpr)
	if err == nil {
		text, err = a.repeatableText(n, e)
	}
	return text, parse.WithoutPosition(err)
}

func isOnlyWhere(s *pg.SelectStmt) bool {
	return len(s.GroupClause)+len(s.SortClause)+len(s.LockingClause)+len(s.WindowClause) == 0 && s.HavingClause == nil && s.LimitCount == nil && s.LimitOffset == nil
}

// repeatableText returns the stored text of the tree n, whose value is e, unless another member might compute another value.
func (a *checker) repeatableText(n *pg.Node, e expr.Expr) (string, error) {
	what := plan.SessionNeed(&plan.Values{Rows: [][]expr.Expr{{e}}})
	style := a.o.Literals.Session.Settings().Differences(expr.Settings{}) & (expr.IntervalStyle | expr.OtherStyles)
	switch {
	case what != "":
	case plan.Volatile(e):
		what = "a volatile function"
	case expr.SettingsReadWithin(e).Has(style):
		what = "the session's IntervalStyle, bytea_output or extra_float_digits"
	default:
		return a.storedText(n)
	}
	return "", errs.SQL(codes.FeatureNotSupported, "a change of stored events cannot depend on %s", what).
		WithDetail("A replay of the log must give the same events.")
}
