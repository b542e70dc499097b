package ddl

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// createCollation checks CREATE COLLATION. The grammar has the same node for aggregates, operators and base types.
func (a *checker) createCollation(n *pg.DefineStmt) (plan.Statement, error) {
	if n.Kind != pg.ObjectType_OBJECT_COLLATION {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported", a.st.FirstWords())
	}
	path := parse.Names(n.Defnames)
	schema, err := a.creation(parse.RangeVar(path))
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if schema == catalog.TemporarySchema {
		return nil, errs.SQL(codes.FeatureNotSupported, "temporary collations are not supported")
	}
	locale, err := a.collationLocale(n.Definition)
	if err != nil {
		return nil, err
	}
	name := path[len(path)-1]
	if _, taken := a.o.Catalog.Collation(schema, name); taken && n.IfNotExists {
		return &plan.Utility{Word: "CREATE COLLATION"}, nil
	}
	return &plan.CreateType{Type: catalog.NewCollation(schema, name, locale)}, nil
}

// collationLocale returns the locale that the options of CREATE COLLATION ask for.
func (a *checker) collationLocale(definition []*pg.Node) (string, error) {
	options := map[string]string{}
	for _, n := range definition {
		d := n.GetDefElem()
		if _, twice := options[d.Defname]; twice {
			return "", errs.SQL(codes.Syntax, "conflicting or redundant options")
		}
		names := slices.Concat(d.Arg.GetList().GetItems(), d.Arg.GetTypeName().GetNames())
		switch d.Defname {
		case "from":
			return a.copiedLocale(names, len(definition))
		case "provider", "locale", "lc_collate", "lc_ctype", "deterministic", "version", "rules":
		default:
			return "", errs.SQL(codes.Syntax, "collation attribute %q not recognized", d.Defname)
		}
		options[d.Defname] = cmp.Or(d.Arg.GetString_().GetSval(), strings.Join(parse.Names(names), "."))
		if d.Arg.GetInteger() != nil {
			options[d.Defname] = strconv.Itoa(int(d.Arg.GetInteger().Ival))
		}
	}
	locale, stated := options["locale"]
	switch provider := strings.ToLower(options["provider"]); {
	case provider != "" && provider != "icu" && provider != "libc":
		return "", errs.SQL(codes.InvalidObjectDefinition, "unrecognized collation provider: %s", options["provider"])
	case provider != "icu":
		return "", errs.SQL(codes.FeatureNotSupported, "collations of the provider libc are not supported").WithHint("Use (provider = icu, locale = 'de-DE').")
	case !stated:
		return "", errs.SQL(codes.InvalidObjectDefinition, "parameter \"locale\" must be specified")
	case !slices.Contains([]string{"", "true", "on", "1"}, strings.ToLower(options["deterministic"])):
		return "", errs.SQL(codes.FeatureNotSupported, "nondeterministic collations are not supported").
			WithHint("Compare lower(text) or unaccent(text), and create an index on that expression.")
	case options["rules"] != "":
		return "", errs.SQL(codes.FeatureNotSupported, "collations with rules of their own are not supported")
	}
	return expr.CollationLocale(locale)
}

// copiedLocale is that of the collation in CREATE COLLATION ... FROM.
func (a *checker) copiedLocale(names []*pg.Node, options int) (string, error) {
	if options > 1 || len(names) == 0 {
		return "", errs.SQL(codes.Syntax, "conflicting or redundant options")
	}
	name, err := a.Collation(names, -1, row.T(row.Text))
	if err != nil {
		return "", err
	}
	if expr.OrdersBytes(name) {
		return "", errs.SQL(codes.FeatureNotSupported, "only a collation of the provider icu can be copied")
	}
	locale, _, _ := strings.Cut(strings.TrimSuffix(name, "-x-icu"), "@")
	return expr.CollationLocale(locale)
}

// dropCollations checks DROP COLLATION.
func (a *checker) dropCollations(out *plan.Drop, n *pg.DropStmt) error {
	for _, o := range n.Objects {
		names := o.GetList().GetItems()
		path := parse.Names(names)
		switch u := a.UserCollation(path); {
		case u == nil:
			// A name that resolves all the same is that of a built-in collation, which no role may drop.
			if _, err := a.Collation(names, -1, row.T(row.Text)); err == nil {
				return notOwner("collation", path[len(path)-1])
			} else if !n.MissingOk {
				return err
			}
			out.Missing = append(out.Missing, joined(path))
		case !a.ownedIn(u.Schema, &u.Access):
			return notOwner("collation", u.Name)
		case !slices.Contains(out.Types, u):
			out.Types = append(out.Types, u)
		}
	}
	return nil
}

// collationOwner checks ALTER COLLATION ... OWNER TO.
func (a *checker) collationOwner(s *pg.AlterOwnerStmt) (plan.Statement, error) {
	names := s.Object.GetList().GetItems()
	u := a.UserCollation(parse.Names(names))
	if u == nil {
		_, err := a.Collation(names, -1, row.T(row.Text))
		if err != nil {
			return nil, err
		}
		return nil, notOwner("collation", parse.LastName(names))
	}
	return &plan.SetOwner{Object: plan.Object{Class: catalog.ClassType, ID: u.ID, Name: u.Name}, To: roleSpec(s.Newowner), Word: "ALTER COLLATION"}, nil
}
