package pgcatalog

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// printed is a stored expression in the two forms of PostgreSQL's catalog functions.
type printed struct{ plain, pretty string }

func (p printed) form(pretty bool) string {
	if pretty {
		return p.pretty
	}
	return p.plain
}

// tree encodes both forms as a value of type pg_node_tree: {length of plain}, plain and pretty. pg_get_expr decodes it with printedOf.
func (p printed) tree() row.Value {
	return text(fmt.Sprintf("{%d}%s%s", len(p.plain), p.plain, p.pretty))
}

func printedOf(tree string) printed {
	n := 0
	if _, err := fmt.Sscanf(tree, "{%d}", &n); err == nil {
		if _, both, _ := strings.Cut(tree, "}"); n >= 0 && n <= len(both) {
			return printed{both[:n], both[n:]}
		}
	}
	return printed{tree, tree}
}

// domainRow names the row that the checks of a domain see.
const domainRow = "pg_domain"

// printedKey is what the printed forms of a text depend on. Definitions are immutable.
type printedKey struct {
	sql       string
	over      *catalog.Relation
	into      row.Type
	zone      string
	intervals row.IntervalStyle
}

func (d *describer) printedKey(sql string, over *catalog.Relation, into row.Type) printedKey {
	_, style := d.session.Settings().Style()
	return printedKey{sql, over, into.WithoutMod(), d.session.Settings().Value("timezone"), style.Interval}
}

// printedTexts saves binding the expressions of all tables for each scan of a catalog.
var printedTexts struct {
	sync.Mutex
	byKey map[printedKey]printed
}

const maxPrintedTexts = 1 << 14

// expression prints a stored expression over a relation. into is the type of the column that takes its value, or zero.
func (d *describer) expression(sql string, over *catalog.Relation, into row.Type) printed {
	key := d.printedKey(sql, over, into)
	printedTexts.Lock()
	p, ok := printedTexts.byKey[key]
	printedTexts.Unlock()
	if !ok {
		p = key.print(d.snapshot)
		printedTexts.Lock()
		if printedTexts.byKey == nil || len(printedTexts.byKey) >= maxPrintedTexts {
			printedTexts.byKey = map[printedKey]printed{}
		}
		printedTexts.byKey[key] = p
		printedTexts.Unlock()
	}
	return printed{d.readable(p.plain), d.readable(p.pretty)}
}

// domainExpression is expression for the default or a check of a domain.
func (d *describer) domainExpression(sql string, u *catalog.UserType, into row.Type) printed {
	over := bind.DomainRelation(domainRow, u.Domain.Base, d.snapshot.Enums())
	p := d.printedKey(sql, over, into).print(d.snapshot)
	return printed{d.readable(p.plain), d.readable(p.pretty)}
}

func (d *describer) domainDefault(u *catalog.UserType) row.Value {
	if u.Domain.Default == "" {
		return row.Null
	}
	return text(d.domainExpression(u.Domain.Default, u, u.Domain.Base).plain)
}

// print prints the stored text in PostgreSQL's two forms. It binds each form again, and falls back to the stored text unless the result is
// the same expression. So a dump always restores the same meaning.
func (k printedKey) print(in *catalog.Snapshot) printed {
	out := printed{"(" + k.sql + ")", k.sql}
	zone, err := expr.Zone(k.zone)
	if err != nil {
		zone = time.UTC
	}
	e, source, err := bind.Value(k.sql, k.over, k.into, in)
	if err != nil {
		return out
	}
	if c, ok := e.(*expr.Call); ok && !c.Func.IsOperator() {
		out.plain = k.sql
	}
	for _, pretty := range []bool{false, true} {
		p := &exprPrinter{source: []rune(source), format: row.Format{Location: zone, Style: row.Style{Interval: k.intervals}}, pretty: pretty}
		sql := p.print(e)
		if p.failed {
			break
		}
		if again, _, err := bind.Value(sql, k.over, k.into, in); err != nil || !expr.Equal(normal(e), normal(again)) {
			continue
		} else if pretty {
			out.pretty = sql
		} else {
			out.plain = sql
		}
	}
	return out
}

// normal removes the differences that printing makes.
func normal(e expr.Expr) expr.Expr {
	return expr.Fold(expr.Rewrite(e, func(e expr.Expr) expr.Expr {
		switch e := e.(type) {
		case *expr.Distinct:
			if e.Negated {
				return &expr.Not{Arg: &expr.Distinct{Left: e.Left, Right: e.Right, Eq: e.Eq}}
			}
		case *expr.Case:
			if e.Else == nil {
				return &expr.Case{Whens: e.Whens, Else: &expr.Const{Typ: e.Typ}, Typ: e.Typ}
			}
		case *expr.AnyAll:
			return &expr.AnyAll{Op: e.Op, Left: e.Left, Array: listOfVarchar(e), All: e.All}
		case *expr.And:
			return &expr.And{Args: expr.Conjuncts(e)}
		}
		return e
	}))
}
