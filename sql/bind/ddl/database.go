package ddl

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/expr/charset"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// databaseStatement checks a statement about databases; nil for another one.
func (a *checker) databaseStatement(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_CreatedbStmt:
		return a.createDatabase(t.CreatedbStmt)
	case *pg.Node_DropdbStmt:
		d := &plan.Database{What: plan.DropDatabase, Name: t.DropdbStmt.Dbname, MissingOK: t.DropdbStmt.MissingOk}
		for _, o := range t.DropdbStmt.Options {
			d.Force = d.Force || o.GetDefElem().Defname == "force"
		}
		return d, nil
	case *pg.Node_RenameStmt:
		if t.RenameStmt.RenameType == pg.ObjectType_OBJECT_DATABASE {
			return &plan.Database{What: plan.AlterDatabase, Name: t.RenameStmt.Subname, NewName: t.RenameStmt.Newname}, nil
		}
	case *pg.Node_AlterDatabaseStmt: // connection limits, and whether it is a template
		return &plan.Database{What: plan.AlterDatabase, Name: t.AlterDatabaseStmt.Dbname}, nil
	}
	return nil, nil
}

// ownCase matches the locales whose upper and lower case are not those of C.UTF-8: they have a dotted capital I.
var ownCase = regexp.MustCompile(`(?i)^(tr|az|crh|ku|turkish|azeri)([-_.@ ]|$)|@iqtelif`)

// createDatabase reads the options. Text is always UTF8, in the order of its bytes.
func (a *checker) createDatabase(n *pg.CreatedbStmt) (plan.Statement, error) {
	d := &plan.Database{What: plan.CreateDatabase, Name: n.Dbname}
	locales := map[string]string{}
	for _, o := range n.Options {
		def := o.GetDefElem()
		v, _ := parse.DefText(def)
		switch def.Defname {
		case "template":
			d.Template = v
		case "encoding":
			if v != "" && !charset.IsUTF8(v) {
				return nil, errs.SQL(codes.FeatureNotSupported, "encoding %q is not supported: text is always UTF8", v).At(a.pos(def.Location))
			}
		case "owner":
			d.Owner = v
		case "lc_collate", "lc_ctype", "locale", "icu_locale":
			locales[def.Defname] = v
		case "locale_provider", "collation_version", "connection_limit", "allow_connections", "is_template", "strategy", "tablespace", "oid":
		default:
			return nil, errs.SQL(codes.Syntax, "option %q not recognized", def.Defname).At(a.pos(def.Location))
		}
	}
	ctype := cmp.Or(locales["lc_ctype"], locales["locale"])
	if ctype == "C" || ctype == "POSIX" {
		d.Ctype = ctype
	}
	if ownCase.MatchString(ctype) {
		return nil, errs.SQL(codes.FeatureNotSupported, "a database cannot map the case of letters by the locale %q", ctype).
			WithHint("Leave LC_CTYPE out, and give columns a COLLATE.")
	}
	order := cmp.Or(locales["icu_locale"], locales["lc_collate"], locales["locale"])
	if language, _, _ := strings.Cut(order, "."); order != "" && language != "C" && language != "POSIX" {
		return nil, errs.SQL(codes.FeatureNotSupported, "a database cannot order its texts by the locale %q", order).
			WithHint("Leave the locale out, which orders texts by their bytes, and give columns a COLLATE.")
	}
	return d, nil
}

// createExtension checks CREATE EXTENSION. The functions are built in, so only pg_extension changes.
func (a *checker) createExtension(name string) (plan.Statement, error) {
	const word = "CREATE EXTENSION"
	if name == catalog.OwnExtension { // a schema that was dumped from pg_extension names it
		return &plan.Utility{Word: word}, nil
	}
	if !expr.IsExtension(name) {
		return nil, errs.SQL(codes.FeatureNotSupported, "extension %q is not available", name).
			WithHint("plpgsql, uuid-ossp, pgcrypto, unaccent and pg_stat_statements are built in; there are no others.")
	}
	return a.extensions(word, func(names []string) []string {
		if slices.Contains(names, name) {
			return names
		}
		return append(names, name)
	}), nil
}

// dropExtensions checks DROP EXTENSION.
func (a *checker) dropExtensions(n *pg.DropStmt) (plan.Statement, error) {
	dropped := parse.Names(n.Objects)
	for _, name := range dropped {
		if !n.MissingOk && !slices.Contains(a.o.Catalog.OwnDatabase().Extensions, name) {
			return nil, errs.SQL(codes.UndefinedObject, "extension %q does not exist", name)
		}
	}
	return a.extensions("DROP EXTENSION", func(names []string) []string {
		return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(dropped, name) })
	}), nil
}

// extensions changes the database's list of extensions. For a role without CREATE on the database it succeeds and changes nothing.
func (a *checker) extensions(word string, change func([]string) []string) plan.Statement {
	before := a.o.Catalog.OwnDatabase().Extensions
	after := change(slices.Clone(before))
	if slices.Equal(before, after) || a.databaseAllows(catalog.Create, "%s") != nil {
		return &plan.Utility{Word: word}
	}
	return &plan.Extensions{Names: after, Word: word}
}
