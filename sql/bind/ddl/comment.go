package ddl

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// comment checks COMMENT ON.
func (a *checker) comment(n *pg.CommentStmt) (plan.Statement, error) {
	if n.Objtype == pg.ObjectType_OBJECT_TYPE || n.Objtype == pg.ObjectType_OBJECT_DOMAIN {
		u, err := a.existingType(parse.Names(n.Object.GetTypeName().GetNames()))
		if err != nil {
			return nil, err
		}
		next := *u
		next.Comment = n.Comment
		return &plan.AlterType{Old: u, New: &next, Word: "COMMENT"}, nil
	}
	path := parse.Names(n.Object.GetList().GetItems())
	if len(path) == 0 {
		path = []string{n.Object.GetString_().GetSval()}
	}
	last, around := path[len(path)-1], path[:len(path)-1]
	switch n.Objtype {
	case pg.ObjectType_OBJECT_EXTENSION:
		if expr.IsExtension(last) {
			return &plan.Utility{Word: "COMMENT"}, nil // pg_dump repeats the comment that an extension brings along
		}
	case pg.ObjectType_OBJECT_TABLE, pg.ObjectType_OBJECT_VIEW, pg.ObjectType_OBJECT_MATVIEW, pg.ObjectType_OBJECT_SEQUENCE:
		return a.commentRelation(n, path)
	case pg.ObjectType_OBJECT_COLUMN:
		return a.commentColumn(n, last, around)
	case pg.ObjectType_OBJECT_SCHEMA:
		if ns, ok := a.o.Catalog.Namespace(last); !ok {
			return nil, errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", last)
		} else if !a.mayChange(&ns.Access) {
			return nil, notOwner("schema", last)
		}
		return &plan.Comment{Schema: last, Column: -1, Text: n.Comment}, nil
	case pg.ObjectType_OBJECT_INDEX:
		rv := parse.RangeVar(path)
		ref, ok := a.findIndex(rv.Schemaname, rv.Relname)
		if !ok {
			r, err := a.Relation(rv)
			if err == nil {
				err = errs.SQL(codes.WrongObjectType, "%q is not an index", r.Name)
			}
			return nil, err
		}
		return &plan.Comment{Relation: ref.Table, Column: -1, Part: "index " + last, Text: n.Comment}, a.owned(ref.Table)
	case pg.ObjectType_OBJECT_TABCONSTRAINT:
		if len(around) == 0 {
			break
		}
		r, err := a.Relation(parse.RangeVar(around))
		if err != nil {
			return nil, err
		}
		if !constraintOf(r, last) {
			return nil, errs.SQL(codes.UndefinedObject, "constraint %q for table %q does not exist", last, r.Name)
		}
		return &plan.Comment{Relation: r, Column: -1, Part: "constraint " + last, Text: n.Comment}, a.owned(r)
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "COMMENT ON this kind of object is not supported")
}

func (a *checker) commentRelation(n *pg.CommentStmt, path []string) (plan.Statement, error) {
	r, err := a.Relation(parse.RangeVar(path))
	if err != nil {
		return nil, err
	}
	if err := r.System(); err != nil {
		return nil, err
	}
	if is := r.Kind.Word(); !strings.EqualFold(is, objectWord(n.Objtype)) {
		return nil, errs.SQL(codes.WrongObjectType, "%q is not a %s", r.Name, strings.ToLower(objectWord(n.Objtype)))
	}
	return &plan.Comment{Relation: r, Column: -1, Text: n.Comment}, a.owned(r)
}

func (a *checker) commentColumn(n *pg.CommentStmt, column string, path []string) (plan.Statement, error) {
	if len(path) == 0 {
		return nil, errs.SQL(codes.Syntax, "column name must be qualified")
	}
	r, err := a.Relation(parse.RangeVar(path))
	if err != nil {
		return nil, err
	}
	if err := r.System(); err != nil {
		return nil, err
	}
	i := r.ColumnIndex(column)
	if i < 0 {
		return nil, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", column, r.Name)
	}
	return &plan.Comment{Relation: r, Column: i, Text: n.Comment}, a.owned(r)
}
