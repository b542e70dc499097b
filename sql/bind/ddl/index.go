package ddl

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// createIndex checks CREATE INDEX.
func (a *checker) createIndex(n *pg.IndexStmt) (plan.Statement, error) {
	r, err := a.Relation(n.Relation)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if err := a.owned(r); err != nil {
		return nil, err
	}
	if err := a.SchemaAllows(r.Schema, catalog.Create); err != nil {
		return nil, err
	}
	if err := a.plainIndex(r, n); err != nil {
		return nil, err
	}
	if len(n.IndexParams)+len(n.IndexIncludingParams) > maxKeyColumns {
		return nil, errs.SQL(codes.TooManyColumns, "cannot use more than %d columns in an index", maxKeyColumns)
	}
	next := copyOf(r)
	x := catalog.Index{Name: n.Idxname, Unique: n.Unique, NullsEqual: n.Unique && n.NullsNotDistinct, Method: n.AccessMethod, Inverted: n.AccessMethod == "gin"}
	if x.Method == "btree" {
		x.Method = ""
	}
	var columns []string
	for i, p := range n.IndexParams {
		name, err := a.indexKey(next, &x, i, p.GetIndexElem())
		if err != nil {
			return nil, err
		}
		columns = append(columns, name)
	}
	for _, p := range n.IndexIncludingParams {
		i, err := a.includedColumn(r, p.GetIndexElem())
		if err != nil {
			return nil, err
		}
		x.Include = append(x.Include, i)
		columns = append(columns, r.Columns[i].Name)
	}
	if n.WhereClause != nil {
		if x.Where, _, err = a.place(next, n.WhereClause, bind.PredicateExpr); err != nil {
			return nil, parse.WithoutPosition(err)
		}
	}
	if x.Name == "" {
		x.Name = chooseName(r.Name, indexAddition(distinctNames(columns)), "idx", func(name string) bool {
			return a.relationTaken(r.Schema, name)
		})
	} else if _, taken := a.o.Catalog.Lookup(r.Schema, x.Name); taken && !n.IfNotExists {
		return nil, errs.SQL(codes.DuplicateRelation, "relation %q already exists", x.Name)
	}
	return &plan.CreateIndex{Table: r, Index: x, Exprs: next.Exprs, IfNotExists: n.IfNotExists, Concurrently: n.Concurrent}, nil
}

// distinctNames numbers names that come again, as PostgreSQL names an index's columns (ChooseIndexColumnNames).
func distinctNames(list []string) []string {
	var out []string
	for _, name := range list {
		given := name
		for i := 1; slices.Contains(out, name); i++ {
			name = given + strconv.Itoa(i)
		}
		out = append(out, name)
	}
	return out
}

// plainIndex refuses the kinds of relation and the forms of CREATE INDEX that are not supported.
func (a *checker) plainIndex(r *catalog.Relation, n *pg.IndexStmt) error {
	switch r.Kind {
	case catalog.Table, catalog.MaterializedView:
	case catalog.View:
		return errs.SQL(codes.WrongObjectType, "cannot create index on relation %q", r.Name).WithDetail("This operation is not supported for views.")
	case catalog.System:
		return r.System()
	default:
		return errs.SQL(codes.FeatureNotSupported, "cannot create an index on %s %q", r.Kind, r.Name).WithDetail("Only tables and materialized views have secondary indexes.")
	}
	refuse := func(what string) error {
		return errs.SQL(codes.FeatureNotSupported, "access method %q does not support %s", n.AccessMethod, what)
	}
	switch n.AccessMethod {
	case "", "btree":
	case "hash", "gin", "gist", "spgist", "brin":
		switch {
		case n.Unique:
			return refuse("unique indexes")
		case n.AccessMethod == "hash" && len(n.IndexParams) > 1:
			return refuse("multicolumn indexes")
		case len(n.IndexIncludingParams) > 0 && n.AccessMethod != "gist" && n.AccessMethod != "spgist":
			return refuse("included columns")
		}
	default:
		return errs.SQL(codes.UndefinedObject, "access method %q does not exist", n.AccessMethod)
	}
	if err := knownIndexOptions(n.Options); err != nil {
		return err
	}
	return a.defaultStorage("", n.TableSpace)
}

func knownIndexOptions(list []*pg.Node) error {
	for _, o := range list {
		if name := o.GetDefElem().GetDefname(); !slices.Contains(indexOptions, name) {
			return errs.SQL(codes.InvalidParameterValue, "unrecognized parameter %q", name)
		}
	}
	return nil
}

// indexOptions are PostgreSQL's storage parameters of indexes. No answer depends on them.
var indexOptions = []string{"fillfactor", "deduplicate_items", "fastupdate", "gin_pending_list_limit", "buffering", "pages_per_range", "autosummarize"}

// indexKey adds key n to an index, and returns the word that the key contributes to a generated index name. The lists of collations, orders
// and classes end at the last key that has one, so each is padded up to n before it is appended to.
func (a *checker) indexKey(r *catalog.Relation, x *catalog.Index, n int, el *pg.IndexElem) (name string, err error) {
	place := 0
	if el.Expr != nil {
		var e expr.Expr
		if place, e, err = a.place(r, el.Expr, bind.IndexExpr); err != nil {
			return "", err
		}
		name = "expr"
		if call, ok := e.(*expr.Call); ok && el.Expr.GetFuncCall() != nil {
			name = call.Func.Name
			if call.Func.Routine != nil {
				name = parse.LastName(el.Expr.GetFuncCall().Funcname)
			}
		}
	} else {
		if place = r.ColumnIndex(el.Name); place < 0 || r.Columns[place].Hidden {
			return "", errs.SQL(codes.UndefinedColumn, "column %q does not exist", el.Name)
		}
		if err := a.Indexable(r, place); err != nil {
			return "", err
		}
		name = el.Name
	}
	t := r.TypeOf(place)
	if len(el.Collation) > 0 {
		// Entries are stored in byte order whatever the collation. The index still finds equal texts, but any other order needs a sort.
		collation, err := a.Collation(el.Collation, -1, t)
		if err != nil {
			return "", err
		}
		inherited := ""
		if place >= 0 { // The key is a column, and not an expression.
			inherited = r.Columns[place].Collation
		}
		if collation != inherited {
			x.Collations = append(append(x.Collations, make([]string, n-len(x.Collations))...), orName(collation, "default"))
		}
	}
	x.Columns = append(x.Columns, place)
	if err := keyOrder(x, n, el); err != nil {
		return "", err
	}
	if len(el.Opclass) == 0 {
		return name, classFor(x.Method, t.WithoutMod())
	}
	class := parse.LastName(el.Opclass)
	if !strings.HasSuffix(class, "_ops") {
		return "", errs.SQL(codes.UndefinedObject, "operator class %q does not exist for access method %q", class, orName(x.Method, "btree"))
	}
	for len(x.Classes) < n {
		x.Classes = append(x.Classes, "")
	}
	x.Classes = append(x.Classes, class)
	if x.Stored() {
		return name, indexable(t.WithoutMod())
	}
	return name, nil
}

// The bits of catalog.Index.Order, which are those of pg_index.indoption.
const (
	indexDesc       = 1
	indexNullsFirst = 2
)

// keyOrder notes DESC and NULLS FIRST.
func keyOrder(x *catalog.Index, n int, el *pg.IndexElem) error {
	desc := el.Ordering == pg.SortByDir_SORTBY_DESC
	first := el.NullsOrdering == pg.SortByNulls_SORTBY_NULLS_FIRST || desc && el.NullsOrdering == pg.SortByNulls_SORTBY_NULLS_DEFAULT
	if x.Method != "" && (desc || el.Ordering == pg.SortByDir_SORTBY_ASC) {
		return errs.SQL(codes.FeatureNotSupported, "access method %q does not support ASC/DESC options", x.Method)
	}
	option := int16(0)
	if desc {
		option = indexDesc
	}
	if first {
		option |= indexNullsFirst
	}
	if option == 0 {
		return nil
	}
	for len(x.Order) < n {
		x.Order = append(x.Order, 0)
	}
	x.Order = append(x.Order, option)
	return nil
}

// classFor fails for a type that a method has no order or operators for.
func classFor(method string, t row.Type) error {
	none := errs.SQL(codes.UndefinedObject, "data type %s has no default operator class for access method %q", expr.BaseName(t), method).
		WithHint("You must specify an operator class for the index or define a default operator class for the data type.")
	switch method {
	case "gin":
		if !rows.HasTerms(t) {
			return none
		}
		return nil
	case "gist", "spgist":
		return none
	}
	return indexable(t)
}

// includedColumn is a column of INCLUDE.
func (a *checker) includedColumn(r *catalog.Relation, el *pg.IndexElem) (int, error) {
	if el.Expr != nil {
		return 0, errs.SQL(codes.FeatureNotSupported, "expressions are not supported in included columns")
	}
	i := r.ColumnIndex(el.Name)
	if i < 0 || r.Columns[i].Hidden {
		return 0, errs.SQL(codes.UndefinedColumn, "column %q does not exist", el.Name)
	}
	return i, nil
}

// place checks an expression of an index, and returns the number by which the index refers to it: -1-i for r.Exprs[i]. It adds the
// expression to r.Exprs unless an equal one is there.
func (a *checker) place(r *catalog.Relation, n *pg.Node, kind bind.ExprKind) (int, expr.Expr, error) {
	e, err := a.Expression(n, r, kind)
	if err != nil {
		return 0, nil, err
	}
	if systemColumnIn(n) != "" {
		return 0, nil, errs.SQL(codes.FeatureNotSupported, "index creation on system columns is not supported")
	}
	if at := plan.IndexExprPlace(r, e); at != 0 {
		return at, e, nil
	}
	text, err := a.storedText(n)
	if err != nil {
		return 0, nil, err
	}
	for i, x := range r.Exprs {
		if x.Text == text && x.Collated {
			return -1 - i, e, nil
		}
	}
	r.Exprs = append(r.Exprs, catalog.Expr{Text: text, Type: e.Type(), Collated: true})
	return -len(r.Exprs), e, nil
}
