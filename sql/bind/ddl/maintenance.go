package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// utility checks the remaining statements, of which most are accepted and do nothing. It refuses any unknown statement by name.
func (a *checker) utility(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_VacuumStmt:
		return a.vacuum(t.VacuumStmt)
	case *pg.Node_CallStmt:
		return a.procedure(t.CallStmt)
	case *pg.Node_CheckPointStmt:
		return &plan.Utility{Word: "CHECKPOINT"}, nil
	case *pg.Node_ReindexStmt:
		return a.reindex(t.ReindexStmt)
	case *pg.Node_ClusterStmt:
		return a.cluster(t.ClusterStmt)
	case *pg.Node_ConstraintsSetStmt:
		return a.setConstraints(t.ConstraintsSetStmt)
	case *pg.Node_CreateExtensionStmt:
		return a.createExtension(t.CreateExtensionStmt.Extname)
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported", a.st.FirstWords())
}

func (a *checker) vacuum(s *pg.VacuumStmt) (plan.Statement, error) {
	for _, n := range s.Rels {
		if rv := n.GetVacuumRelation().GetRelation(); rv != nil {
			r, err := a.Relation(rv)
			if err != nil {
				return nil, parse.WithoutPosition(err)
			}
			for _, name := range parse.Names(n.GetVacuumRelation().VaCols) {
				if r.ColumnIndex(name) < 0 {
					return nil, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", name, r.Name)
				}
			}
		}
	}
	if s.IsVacuumcmd {
		return &plan.Utility{Word: "VACUUM"}, nil
	}
	return &plan.Utility{Word: "ANALYZE"}, nil
}

// reindex checks REINDEX: an index is never behind its table, so there is nothing to do.
func (a *checker) reindex(s *pg.ReindexStmt) (plan.Statement, error) {
	rv := s.Relation
	if rv == nil {
		if _, ok := a.o.Catalog.Namespace(s.Name); !ok && s.Kind == pg.ReindexObjectType_REINDEX_OBJECT_SCHEMA {
			return nil, errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", s.Name)
		}
		return &plan.Utility{Word: "REINDEX"}, nil
	}
	_, isIndex := a.findIndex(rv.Schemaname, rv.Relname)
	if s.Kind == pg.ReindexObjectType_REINDEX_OBJECT_INDEX {
		if isIndex {
			return &plan.Utility{Word: "REINDEX"}, nil
		}
		if r, err := a.Relation(rv); err != nil {
			return nil, parse.WithoutPosition(err)
		} else if r != nil {
			return nil, errs.SQL(codes.WrongObjectType, "%q is not an index", rv.Relname)
		}
	}
	r, err := a.Relation(rv)
	if err != nil {
		if isIndex {
			err = errs.SQL(codes.WrongObjectType, "%q is not a table or materialized view", rv.Relname)
		}
		return nil, parse.WithoutPosition(err)
	}
	if r.Kind.Word() == "view" {
		return nil, errs.SQL(codes.WrongObjectType, "%q is not a table or materialized view", rv.Relname)
	}
	return &plan.Utility{Word: "REINDEX"}, nil
}

// cluster checks CLUSTER: rows are stored in the order of their key already.
func (a *checker) cluster(s *pg.ClusterStmt) (plan.Statement, error) {
	if s.Relation == nil {
		return &plan.Utility{Word: "CLUSTER"}, nil
	}
	r, err := a.Relation(s.Relation)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if s.Indexname == "" {
		return nil, errs.SQL(codes.UndefinedObject, "there is no previously clustered index for table %q", r.Name)
	}
	if ref, ok := a.findIndex(r.Schema, s.Indexname); !ok {
		return nil, errs.SQL(codes.UndefinedObject, "index %q for table %q does not exist", s.Indexname, r.Name)
	} else if ref.Table != r {
		return nil, errs.SQL(codes.WrongObjectType, "%q is not an index for table %q", s.Indexname, r.Name)
	}
	return &plan.Utility{Word: "CLUSTER"}, nil
}

// procedure checks CALL of the one built-in procedure.
func (a *checker) procedure(n *pg.CallStmt) (plan.Statement, error) {
	call := n.Funccall
	if len(call.Args) != 1 || call.Args[0].GetAConst().GetSval() == nil {
		return nil, errs.SQL(codes.UndefinedFunction, "procedure retry_rejected takes the name of a table as a string constant")
	}
	table, err := expr.SplitName(call.Args[0].GetAConst().GetSval().Sval)
	if err != nil {
		return nil, err
	}
	r, err := a.Relation(parse.RangeVar(table))
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if r.Kind != catalog.Table && r.Kind != catalog.Stream || r.Temporary() {
		return nil, errs.SQL(codes.WrongObjectType, "%q has no rejected records: it is not a table with a topic", r.Name)
	}
	return &plan.RetryRejected{Table: r}, a.owned(r)
}
