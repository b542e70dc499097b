package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// truncate checks TRUNCATE.
func (a *analyzer) truncate(n *pg.TruncateStmt) (plan.Statement, error) {
	out := &plan.Truncate{}
	for _, o := range n.Relations {
		r, err := a.writable(o.GetRangeVar(), truncating)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(out.Tables, r) {
			out.Tables = append(out.Tables, r)
		}
	}
	for i := 0; i < len(out.Tables); i++ { // the list grows with CASCADE
		r := out.Tables[i]
		for _, c := range a.o.Catalog.Referring(r.ID) {
			if slices.Contains(out.Tables, c) {
				continue
			}
			if n.Behavior != pg.DropBehavior_DROP_CASCADE {
				return nil, errs.SQL(codes.FeatureNotSupported, "cannot truncate a table referenced in a foreign key constraint").
					WithDetail("Table %q references %q.", c.Name, r.Name).
					WithHint("Truncate table %q at the same time, or use TRUNCATE ... CASCADE.", c.Name)
			}
			a.needs(c, catalog.Truncate)
			out.Tables = append(out.Tables, c)
		}
	}
	out.Tables = referringFirst(out.Tables)
	if n.RestartSeqs {
		out.Restart = a.sequencesOf(out.Tables)
	}
	return out, nil
}

// referringFirst orders tables so that one that refers to another is emptied before it.
func referringFirst(tables []*catalog.Relation) []*catalog.Relation {
	var out []*catalog.Relation
	seen := map[*catalog.Relation]bool{}
	var visit func(r *catalog.Relation)
	visit = func(r *catalog.Relation) {
		if seen[r] {
			return
		}
		seen[r] = true
		for _, c := range tables {
			if slices.ContainsFunc(c.ForeignKeys, func(fk catalog.ForeignKey) bool { return fk.Table == r.ID }) {
				visit(c)
			}
		}
		out = append(out, r)
	}
	for _, r := range tables {
		visit(r)
	}
	return out
}

// sequencesOf are the sequences that belong to tables: TRUNCATE ... RESTART IDENTITY restarts them.
func (a *analyzer) sequencesOf(tables []*catalog.Relation) (out []*catalog.Relation) {
	for _, t := range tables {
		for i := range t.Columns {
			for _, id := range t.Columns[i].Owns {
				if s, ok := a.o.Catalog.ByID(id); ok {
					out = append(out, s)
				}
			}
		}
	}
	return out
}
