package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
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

// createDatabase reads the options. Owners, encodings and locales that mean what there is are taken; text is always UTF8 in the order of its bytes.
func (a *checker) createDatabase(n *pg.CreatedbStmt) (plan.Statement, error) {
	d := &plan.Database{What: plan.CreateDatabase, Name: n.Dbname}
	for _, o := range n.Options {
		def := o.GetDefElem()
		v, _ := parse.DefText(def)
		switch def.Defname {
		case "template":
			d.Template = v
		case "encoding":
			if v != "" && v != "utf8" && v != "UTF8" && v != "UTF-8" && v != "utf-8" && v != "6" && v != "unicode" && v != "UNICODE" {
				return nil, errs.SQL(codes.FeatureNotSupported, "encoding %q is not supported: texts are UTF8", v).At(a.pos(def.Location))
			}
		case "owner":
			d.Owner = v
		case "lc_collate", "lc_ctype", "locale", "locale_provider", "icu_locale", "collation_version", "connection_limit", "allow_connections",
			"is_template", "strategy", "tablespace", "oid":
		default:
			return nil, errs.SQL(codes.Syntax, "option %q not recognized", def.Defname).At(a.pos(def.Location))
		}
	}
	return d, nil
}
