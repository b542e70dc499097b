package ddl

import (
	"errors"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// checker analyzes one definition.
type checker struct {
	*bind.Binder
	st *parse.Statement
	o  bind.Options
}

func newChecker(b *bind.Binder) *checker { return &checker{b, b.Statement(), b.Options()} }

func (a *checker) pos(location int32) int { return a.st.Position(location) }

// Analyze checks a definition or a maintenance command, and refuses any other statement by name. It is meant for bind.Options.Definitions.
func Analyze(b *bind.Binder, n *pg.Node) (plan.Statement, error) {
	a := newChecker(b)
	for _, check := range []func(*pg.Node) (plan.Statement, error){a.publicationStatement, a.subscriptionStatement, a.databaseStatement, a.roleStatement,
		a.routineStatement, a.triggerStatement, a.ownerStatement, a.policyStatement, a.definition} {
		if s, err := check(n); s != nil || err != nil {
			return s, err
		}
	}
	return a.utility(n)
}

// definition checks a statement about relations, schemas, types or sequences. It returns nil for any other.
func (a *checker) definition(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_SelectStmt:
		return a.selectInto(t.SelectStmt, parse.IntoOf(t.SelectStmt))
	case *pg.Node_CreateStmt:
		return a.createTable(t.CreateStmt)
	case *pg.Node_CreateTableAsStmt:
		return a.createTableAs(t.CreateTableAsStmt)
	case *pg.Node_ViewStmt:
		return a.createView(t.ViewStmt)
	case *pg.Node_IndexStmt:
		return a.createIndex(t.IndexStmt)
	case *pg.Node_CreateSchemaStmt:
		return a.createSchema(t.CreateSchemaStmt)
	case *pg.Node_DropStmt:
		return a.drop(t.DropStmt)
	case *pg.Node_AlterTableStmt:
		return a.alterTable(t.AlterTableStmt)
	case *pg.Node_RenameStmt:
		if t.RenameStmt.RenameType == pg.ObjectType_OBJECT_ATTRIBUTE {
			return a.renameAttribute(t.RenameStmt)
		}
		return a.rename(t.RenameStmt)
	case *pg.Node_AlterObjectSchemaStmt:
		return a.setSchema(t.AlterObjectSchemaStmt)
	case *pg.Node_CommentStmt:
		return a.comment(t.CommentStmt)
	case *pg.Node_RefreshMatViewStmt:
		return a.refresh(t.RefreshMatViewStmt)
	case *pg.Node_CreateEnumStmt:
		return a.createEnum(t.CreateEnumStmt)
	case *pg.Node_CompositeTypeStmt:
		return a.createComposite(t.CompositeTypeStmt)
	case *pg.Node_DefineStmt:
		return a.createCollation(t.DefineStmt)
	case *pg.Node_CreateDomainStmt:
		return a.createDomain(t.CreateDomainStmt)
	case *pg.Node_AlterDomainStmt:
		return a.alterDomain(t.AlterDomainStmt)
	case *pg.Node_AlterEnumStmt:
		return a.alterEnum(t.AlterEnumStmt)
	case *pg.Node_CreateSeqStmt:
		return a.createSequence(t.CreateSeqStmt)
	case *pg.Node_AlterSeqStmt:
		return a.alterSequence(t.AlterSeqStmt)
	}
	return nil, nil
}

// MayFitLater reports whether err says that a definition does not fit the catalog, which another transaction may be about to
// change. It is false for a statement with parameters, whose types the client needs now, and for one that creates a temporary relation.
func MayFitLater(st *parse.Statement, err error) bool {
	var e *errs.Error
	if !errors.As(err, &e) {
		return false
	}
	switch e.State {
	case codes.UndefinedTable, codes.UndefinedColumn, codes.UndefinedObject, codes.InvalidSchemaName, codes.DuplicateColumn,
		codes.DuplicateRelation, codes.DuplicateObject, codes.DependentObjectsStillExist:
	default:
		return false
	}
	exempt := false
	parse.Walk(st.Tree.ProtoReflect(), func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.ParamRef:
			exempt = true
		case *pg.RangeVar:
			exempt = exempt || n.Relpersistence == "t" // temporary
		}
	})
	verb, _, _ := strings.Cut(st.FirstWords(), " ")
	return !exempt && (verb == "CREATE" || verb == "ALTER" || verb == "DROP")
}

// NamesIn lists the words of a definition that may be names of relations.
func NamesIn(st *parse.Statement) (names []string) {
	parse.Walk(st.Tree.ProtoReflect(), func(m protoreflect.Message) {
		switch n := m.Interface().(type) {
		case *pg.RangeVar:
			names = append(names, n.Relname)
		case *pg.DropStmt:
			for _, object := range n.Objects {
				names = append(names, parse.Names(object.GetList().GetItems())...)
			}
		}
	})
	return names
}
