package ddl

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

func (a *checker) createDomain(n *pg.CreateDomainStmt) (plan.Statement, error) {
	u, err := a.newType(parse.Names(n.Domainname))
	if err != nil {
		return nil, err
	}
	u.Domain = &catalog.Domain{}
	if u.Domain.Base, err = a.TypeName(n.TypeName); err != nil {
		return nil, err
	}
	if pseudo(u.Domain.Base) {
		return nil, errs.SQL(codes.DatatypeMismatch, "\"%s\" is not a valid base type for a domain", expr.BaseName(u.Domain.Base)).At(a.pos(n.TypeName.Location))
	}
	if err := a.mayUseType(n.TypeName); err != nil {
		return nil, err
	}
	if under := a.DomainOf(n.TypeName); under != nil { // it has the rules of the domain that it is made of
		*u.Domain = *under.Domain
		u.Domain.Checks, u.Domain.Of = slices.Clone(under.Domain.Checks), under.ID
		u.Domain.InheritsNotNull = under.Domain.NotNull
	}
	if n.CollClause != nil {
		if u.Domain.Collation, err = a.Collation(n.CollClause.Collname, n.CollClause.Location, u.Domain.Base); err != nil {
			return nil, err
		}
	}
	var seen columnState
	for _, c := range n.Constraints {
		if err := a.domainConstraint(u, c.GetConstraint(), &seen); err != nil {
			return nil, err
		}
	}
	return &plan.CreateType{Type: u}, nil
}

func (a *checker) domainConstraint(u *catalog.UserType, c *pg.Constraint, seen *columnState) error {
	switch c.Contype {
	case pg.ConstrType_CONSTR_NULL, pg.ConstrType_CONSTR_NOTNULL:
		not := c.Contype == pg.ConstrType_CONSTR_NOTNULL
		if not && seen.null || !not && seen.notNull {
			return errs.SQL(codes.Syntax, "conflicting NULL/NOT NULL constraints")
		}
		seen.null, seen.notNull = seen.null || !not, seen.notNull || not
		if not {
			u.Domain.NotNull, u.Domain.InheritsNotNull = true, false
		}
		return nil
	case pg.ConstrType_CONSTR_DEFAULT:
		if seen.hasDefault {
			return errs.SQL(codes.Syntax, "multiple default expressions")
		}
		seen.hasDefault = true
		return a.domainDefault(u, c.RawExpr)
	case pg.ConstrType_CONSTR_CHECK:
		return a.domainCheck(u, c)
	}
	word := map[pg.ConstrType]string{pg.ConstrType_CONSTR_UNIQUE: "unique", pg.ConstrType_CONSTR_PRIMARY: "primary key",
		pg.ConstrType_CONSTR_EXCLUSION: "exclusion", pg.ConstrType_CONSTR_FOREIGN: "foreign key"}[c.Contype]
	if word == "" {
		return errs.SQL(codes.FeatureNotSupported, "specifying constraint deferrability not supported for domains")
	}
	return errs.SQL(codes.Syntax, "%s constraints not possible for domains", word)
}

// domainDefault sets a domain's default; nil: none.
func (a *checker) domainDefault(u *catalog.UserType, n *pg.Node) error {
	c := catalog.Column{Name: u.Name, Type: u.Domain.Base}
	if n != nil {
		if err := a.setDefault(&c, n); err != nil {
			return err
		}
	}
	u.Domain.Default, u.Domain.Const = c.Default, c.Const
	return nil
}

func (a *checker) domainCheck(u *catalog.UserType, c *pg.Constraint) error {
	rel := bind.DomainRelation(u.Name, u.Domain.Base, a.o.Catalog.Enums())
	rel.Checks = u.Domain.Checks
	d := &definition{a: a, rel: rel, creating: true}
	taken := func(name string) bool {
		return slices.ContainsFunc(u.Domain.Checks, func(k catalog.Check) bool { return k.Name == name })
	}
	if c.Conname == "" {
		c.Conname = chooseName(u.Name, "", "check", taken)
	} else if taken(c.Conname) {
		return errs.SQL(codes.DuplicateObject, "constraint %q for domain %q already exists", c.Conname, u.Name)
	}
	if err := d.check(c); err != nil {
		return err
	}
	u.Domain.Checks = rel.Checks
	return nil
}

func (a *checker) alterDomain(n *pg.AlterDomainStmt) (plan.Statement, error) {
	u, err := a.existingType(parse.Names(n.TypeName))
	if err != nil {
		return nil, err
	}
	if u.Domain == nil {
		return nil, errs.SQL(codes.WrongObjectType, "%s is not a domain", u.Name)
	}
	next, domain := *u, *u.Domain
	next.Domain = &domain
	domain.Checks = slices.Clone(domain.Checks)
	out := &plan.AlterType{Old: u, New: &next}
	at := slices.IndexFunc(domain.Checks, func(k catalog.Check) bool { return k.Name == n.Name })
	missing := errs.SQL(codes.UndefinedObject, "constraint %q of domain %q does not exist", n.Name, u.Name)
	switch n.Subtype {
	case "T": // SET DEFAULT or DROP DEFAULT
		return out, parse.WithoutPosition(a.domainDefault(&next, n.Def))
	case "O": // SET NOT NULL
		domain.NotNull, domain.InheritsNotNull = true, false
		if !u.Domain.NotNull {
			out.Validate = &catalog.ColumnDomain{NotNull: true}
		}
	case "N": // DROP NOT NULL, which leaves the NOT NULL of a base domain in force
		under, isDerived := a.o.Catalog.TypeByID(row.OID(domain.Of))
		domain.NotNull = domain.NotNull && isDerived && under.Domain.NotNull
		domain.InheritsNotNull = domain.NotNull
	case "C": // ADD CONSTRAINT
		c := n.Def.GetConstraint()
		if err := a.domainConstraint(&next, c, &columnState{}); err != nil {
			return nil, parse.WithoutPosition(err)
		}
		if !c.SkipValidation {
			out.Validate = &catalog.ColumnDomain{NotNull: domain.NotNull, Checks: domain.Checks[len(u.Domain.Checks):]}
		}
	case "V": // VALIDATE CONSTRAINT
		if at < 0 {
			return nil, missing
		}
		out.Validate = &catalog.ColumnDomain{Checks: domain.Checks[at : at+1]}
	case "X": // DROP CONSTRAINT
		if at < 0 {
			if n.MissingOk {
				out.Notice = "constraint \"" + n.Name + "\" of domain \"" + u.Name + "\" does not exist, skipping"
				return out, nil
			}
			return nil, missing
		}
		domain.Checks = slices.Delete(domain.Checks, at, at+1)
	}
	return out, nil
}

// Inherit returns a derived domain after the constraints of the domain that it is based on have changed from old to next.
func Inherit(derived *catalog.UserType, old, next *catalog.Domain) (*catalog.UserType, error) {
	changed, domain := *derived, *derived.Domain
	changed.Domain = &domain
	has := func(checks []catalog.Check, name string) bool {
		return slices.ContainsFunc(checks, func(k catalog.Check) bool { return k.Name == name })
	}
	domain.Checks = slices.DeleteFunc(slices.Clone(domain.Checks), func(k catalog.Check) bool {
		isCopy := slices.ContainsFunc(old.Checks, func(o catalog.Check) bool { return o.Name == k.Name && o.Expr == k.Expr })
		return isCopy && !has(next.Checks, k.Name)
	})
	for _, k := range next.Checks {
		if has(old.Checks, k.Name) {
			continue
		}
		if has(domain.Checks, k.Name) {
			return nil, errs.SQL(codes.DuplicateObject, "constraint %q for domain %q already exists", k.Name, derived.Name).
				WithDetail("That domain is based on this one, and takes over its constraints.")
		}
		domain.Checks = append(domain.Checks, k)
	}
	if isOwn := domain.NotNull && !domain.InheritsNotNull; !isOwn && old.NotNull != next.NotNull {
		domain.NotNull, domain.InheritsNotNull = next.NotNull, next.NotNull
	}
	return &changed, nil
}

// InDomain gives a column the rules of its domain.
func InDomain(c *catalog.Column, u *catalog.UserType) {
	null := c.Domain != nil && c.Domain.NullDefault
	c.Domain = &catalog.ColumnDomain{ID: u.ID, Name: u.Name, NotNull: u.Domain.NotNull, Checks: u.Domain.Checks, NullDefault: null}
	if c.Default == "" && !null && u.Domain.Default != "" {
		c.Default, c.Const, c.Domain.Default = u.Domain.Default, u.Domain.Const, true
	}
}

// domainDefaultOf is called after a column's default has changed, and gives a column without one the default of its domain. given says that
// the column has a DEFAULT clause. DEFAULT NULL overrides the domain's default too.
func (a *checker) domainDefaultOf(c *catalog.Column, given bool) {
	if c.Domain == nil {
		return
	}
	if u, ok := a.o.Catalog.TypeByID(row.OID(c.Domain.ID)); ok {
		c.Domain = &catalog.ColumnDomain{NullDefault: given && c.Default == ""}
		InDomain(c, u)
	}
}
