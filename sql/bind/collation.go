package bind

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/textedit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file derives the collation of every expression by the rules of PostgreSQL 24.2.2; collated.go applies it. An expression's collation
// is noted beside it, and leaves its query in plan.Column and in the fields of a record's type. All collations are deterministic, so equal
// texts are those with equal bytes.

// derivation says how firmly an expression has its collation. The greater one wins.
type derivation uint8

const (
	noCollation derivation = iota // not a text, or a column of plan.Indeterminate
	implicit
	conflicting // of two implicit collations
	explicit
)

// collation is that of an expression. The name of the default is "".
type collation struct {
	name       string
	derivation derivation
	// rival is the second collation of a conflict.
	rival string
}

// ofColumn is the collation as plan.Column has it.
func (c collation) ofColumn(t row.Type) string {
	if c.derivation == conflicting || c.derivation == noCollation && expr.Collatable(t) {
		return plan.Indeterminate
	}
	return c.name
}

// columnCollation is the collation of a reference to a column.
func columnCollation(name string) collation {
	if name == plan.Indeterminate {
		return collation{}
	}
	return collation{name: name, derivation: implicit}
}

// collate checks e COLLATE name.
func (a *analyzer) collate(s *scope, c *pg.CollateClause, in place) (expr.Expr, error) {
	e, err := a.expression(s, c.Arg, in)
	if err != nil {
		return nil, err
	}
	name, err := a.collation(c.Collname, c.Location, e.Type())
	if err != nil {
		return nil, err
	}
	a.collating, a.collations[e] = true, collation{name: name, derivation: explicit}
	return e, nil
}

// collation checks a collation's name for a type, and returns "" for the default.
func (a *analyzer) collation(list []*pg.Node, loc int32, t row.Type) (string, error) {
	if t.OID != row.Unknown && !expr.Collatable(t) {
		return "", a.at(loc, errs.SQL(codes.DatatypeMismatch, "collations are not supported by type %s", expr.BaseName(t)))
	}
	name := parse.LastName(list)
	if name == "default" {
		return "", nil
	}
	if expr.OrdersBytes(name) {
		return name, nil
	}
	if u := a.userCollation(parse.Names(list)); u != nil {
		a.trace.userType(typeUse{at: loc, named: u})
		return u.CollationName(), nil
	}
	if locale, _, _ := strings.Cut(name, "@"); len(list) == 1 && catalog.CollationID(name) != 0 { // as a stored expression spells it
		_, err := expr.CollationLocale(locale)
		return name, a.at(loc, err)
	}
	path := parse.Names(list)
	inOtherSchema := len(path) > 2 || len(path) == 2 && path[0] != "pg_catalog"
	if inOtherSchema || !expr.HasCollation(name) {
		e := errs.SQL(codes.UndefinedObject, "collation \"%s\" for encoding \"UTF8\" does not exist", strings.Join(path, "."))
		return "", a.at(loc, e.WithHint("Texts are ordered by their bytes, or by a collation of pg_collation such as \"de-x-icu\"."))
	}
	return name, nil
}

// userCollation finds a collation of CREATE COLLATION along the search path; nil: there is none.
func (a *analyzer) userCollation(path []string) *catalog.UserType {
	name := path[len(path)-1]
	if a.o.Catalog == nil || len(path) > 2 {
		return nil
	}
	if len(path) == 1 && (expr.HasCollation(name) || expr.OrdersBytes(name)) { // A built-in collation hides a user's of the same name.
		return nil
	}
	if u, ok := a.o.Catalog.CollationOf(name); ok && len(path) == 1 {
		return u
	}
	schemas := a.usable(a.o.SearchPath)
	if len(path) == 2 {
		schemas = path[:1]
	}
	for _, s := range schemas {
		if u, ok := a.o.Catalog.Collation(s, name); ok {
			return u
		}
	}
	return nil
}

// UserCollation finds a collation of CREATE COLLATION along the search path; nil: there is none.
func (b *Binder) UserCollation(path []string) *catalog.UserType { return b.a.userCollation(path) }

// qualifyCollations gives the users' collations in a traced text their schemas.
func (a *analyzer) qualifyCollations(t *textedit.Editor) {
	for _, u := range a.trace.types {
		if u.named != nil && u.named.Locale != "" {
			t.Name(u.nameAt(t), parse.QuoteName(u.named.Schema)+"."+parse.QuoteName(u.named.Name))
		}
	}
}

// definedCollation is that of a column's definition: its COLLATE, or else its domain's.
func (a *analyzer) definedCollation(d *pg.ColumnDef, t row.Type) (string, error) {
	if c := d.CollClause; c != nil {
		return a.collation(c.Collname, c.Location, t)
	}
	if u := a.domainOf(d.TypeName); u != nil {
		return u.Domain.Collation, nil
	}
	return "", nil
}

// withCollation notes that e reads a column, field or domain of a collation, and returns e.
func (a *analyzer) withCollation(e expr.Expr, name string) expr.Expr {
	if name != "" {
		a.collations[e] = columnCollation(name)
	}
	a.collating = a.collating || name != "" || e.Type().HasCollatedField()
	return e
}

// keepCollation copies an explicit COLLATE from an untyped literal or parameter to its typed replacement, and returns the replacement.
func (a *analyzer) keepCollation(typed, untyped expr.Expr) expr.Expr {
	if c, ok := a.collations[untyped]; ok && c.derivation == explicit && typed != nil && expr.Collatable(typed.Type()) {
		a.collations[typed] = c
	}
	return typed
}

// operands are the expressions whose collations meet in e.
func operands(e expr.Expr) []expr.Expr {
	switch e := e.(type) {
	case *aggregateRef:
		return slices.Concat(e.call.Direct, e.call.Args)
	case *windowRef:
		return e.call.Args
	case *expr.Record, *expr.Subquery: // each field has its own
		return nil
	}
	return expr.Children(e)
}

// collationOf derives an expression's collation. Conflicts of explicit ones have been reported by collated.
func (a *analyzer) collationOf(e expr.Expr) collation {
	if c, ok := a.collations[e]; ok {
		return c
	}
	if !expr.Collatable(e.Type()) {
		return collation{}
	}
	if a.collating {
		if c, _ := a.collationAmong(operands(e)...); c.derivation != noCollation {
			return c
		}
	}
	return collation{derivation: implicit}
}

// collationAmong combines the collations of several expressions.
func (a *analyzer) collationAmong(parts ...expr.Expr) (found collation, err error) {
	for _, p := range parts {
		if found, err = a.combined(found, a.collationOf(p)); err != nil {
			break
		}
	}
	return found, err
}

// combined returns the collation of an operation on two operands. The firmer derivation wins, and any implicit collation wins over the
// default. Two different implicit collations conflict, and two different explicit ones are an error.
func (a *analyzer) combined(x, y collation) (collation, error) {
	switch {
	case y.derivation > x.derivation, y.derivation == implicit && x == collation{derivation: implicit}:
		return y, nil
	case y.derivation < x.derivation, x.name == y.name, y == collation{derivation: implicit}:
	case x.derivation == implicit:
		return collation{x.name, conflicting, y.name}, nil
	case x.derivation == explicit && !a.stored():
		return x, errs.SQL(codes.CollationMismatch, "collation mismatch between explicit collations %q and %q", a.collationName(x.name), a.collationName(y.name))
	}
	return x, nil
}

// stored reports whether the text that is checked comes from the catalog. An earlier release may have accepted a conflict of collations
// in it, so the first one wins where that would be an error.
func (a *analyzer) stored() bool { return a.o.Stored || a.view != nil || len(a.guarding) > 0 }

// collationName is a collation's name as users know it.
func (a *analyzer) collationName(name string) string {
	if name == "" {
		return "default"
	}
	if a.o.Catalog != nil {
		_, name = a.o.Catalog.CollationPath(name)
	}
	return name
}

// mismatch is 42P21 for a conflict where rows are sorted or grouped, else nil.
func (a *analyzer) mismatch(c collation) error {
	if c.derivation != conflicting || a.stored() {
		return nil
	}
	return errs.SQL(codes.CollationMismatch, "collation mismatch between implicit collations %q and %q", a.collationName(c.name), a.collationName(c.rival)).
		WithHint("You can choose the collation by applying the COLLATE clause to one or both expressions.")
}

// required is the name of the collation of an operation on values of a type that needs one, or 42P22.
func (a *analyzer) required(c collation, t row.Type, operation string) (string, error) {
	if c.ofColumn(t) != plan.Indeterminate || a.stored() {
		return c.name, nil
	}
	return "", errs.SQL(codes.IndeterminateCollation, "could not determine which collation to use for %s", operation).
		WithHint("Use the COLLATE clause to set the collation explicitly.")
}

// keyCollation is the collation of a key by which rows are sorted or grouped.
func (a *analyzer) keyCollation(e expr.Expr, loc int32) (string, error) {
	c := a.collationOf(e)
	if err := a.mismatch(c); err != nil {
		return "", a.at(loc, err)
	}
	return a.required(c, e.Type(), comparison)
}

// commonCollation is that of a column of VALUES or of a set operation. compared says that its values are compared.
func (a *analyzer) commonCollation(es []expr.Expr, compared bool, loc int32) (string, error) {
	c, err := a.collationAmong(es...)
	if err == nil && compared {
		err = a.mismatch(c)
	}
	return c.ofColumn(es[0].Type()), a.at(loc, err)
}

// collationFor is COLLATION FOR (e).
func (c *calling) collationFor() (expr.Expr, error) {
	e, out := c.args[0], &expr.Const{Typ: row.T(row.Text)}
	if !untyped(e) && !expr.Collatable(e.Type()) {
		return nil, errs.SQL(codes.DatatypeMismatch, "collations are not supported by type %s", expr.BaseName(e.Type()))
	}
	if found := c.a.collationOf(e); found.derivation == implicit || found.derivation == explicit {
		out.Value = row.NewText(parse.QuoteName(c.a.collationName(found.name)))
	}
	return out, nil
}
