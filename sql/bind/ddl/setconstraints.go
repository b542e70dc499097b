package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

func (a *checker) setConstraints(n *pg.ConstraintsSetStmt) (plan.Statement, error) {
	out := &plan.SetConstraints{Deferred: n.Deferred}
	for _, c := range n.Constraints {
		rv := c.GetRangeVar()
		path := a.o.SearchPath
		if rv.Schemaname != "" {
			path = []string{rv.Schemaname}
		}
		found, err := a.deferrables(path, rv.Relname)
		if err != nil {
			return nil, err
		}
		out.List = append(out.List, found...)
	}
	return out, nil
}

// deferrables finds the constraints of a name in the first schema that has any.
func (a *checker) deferrables(path []string, name string) (found []delta.RelationID, err error) {
	for _, schema := range path {
		for _, r := range a.o.Catalog.Relations() {
			if r.Schema != schema || r.Kind != catalog.Table {
				continue
			}
			id, deferrable, ok := constraintNamed(r, name)
			if ok && !deferrable {
				return nil, errs.SQL(codes.WrongObjectType, "constraint %q is not deferrable", name)
			}
			if ok {
				found = append(found, id)
			}
		}
		if found != nil {
			return found, nil
		}
	}
	return nil, errs.SQL(codes.UndefinedObject, "constraint %q does not exist", name)
}

func constraintNamed(r *catalog.Relation, name string) (id delta.RelationID, deferrable, ok bool) {
	for i := range r.ForeignKeys {
		if fk := &r.ForeignKeys[i]; fk.Name == name {
			return fk.ID, fk.Deferrable, true
		}
	}
	for i := range r.Indexes {
		if x := &r.Indexes[i]; x.Constraint && x.Name == name {
			return x.ID, x.Deferrable, true
		}
	}
	if i := r.TriggerIndex(name); i >= 0 && r.Triggers[i].Constraint {
		return r.Triggers[i].ID, r.Triggers[i].Deferrable, true
	}
	return 0, false, constraintOf(r, name)
}
