package session

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// prepareShaped lets statements that differ only in integer literals share one cached plan. The parser gives such a statement a shape
// (parse.Shape), which is its text with those literals replaced by parameters. The plan of the shape is used if no value of the literals could
// lead to a better plan. Otherwise, and after any error, the statement is planned from its own text.
func (s *Session) prepareShaped(ctx context.Context, st *parse.Statement, types []row.Type) (*prepared, error) {
	if len(types) == 0 {
		shared, err := s.prepare(ctx, st.Shape.Statement, slices.Repeat([]row.Type{row.T(row.Int4)}, len(st.Args)))
		if err == nil && (len(st.Args) == 0 || sameForAllValues(shared.plan, st.Shape)) {
			p := &prepared{statement: st, queryID: shared.queryID, plan: shared.plan, columns: shared.columns, shared: shared, args: make([]row.Value, len(st.Args))}
			for i, n := range st.Args {
				p.args[i] = row.NewInt(int64(n))
			}
			return p, nil
		}
	}
	list, err := parse.Parse(st.Source)
	if err != nil {
		return nil, err
	}
	return s.prepare(ctx, list[0], types)
}

// sameForAllValues reports whether one plan suits all values of the integer literals that a statement's shape has replaced by parameters. That
// is so if the statement is an INSERT, or finds its row by an integer primary key. An UPDATE must also assign only to int4 and int8 columns,
// because a constant that does not fit its column may be an error even if no row is found.
func sameForAllValues(st plan.Statement, shape *parse.Shape) bool {
	switch st := st.(type) {
	case *plan.Insert:
		return true
	case *plan.Update:
		for _, set := range st.Set {
			if t := st.Table.Columns[set.Column].Type.OID; t != row.Int4 && t != row.Int8 {
				return false
			}
		}
	}
	// The pattern is one table with WHERE key1 = $1 AND key2 = $2, and any select list. shape.Equal lists the columns that WHERE compares with a
	// parameter, and must include the whole primary key.
	n := st.Input()
	if p, ok := n.(*plan.Project); ok {
		n = p.Input
	}
	filter, ok := n.(*plan.Filter)
	if !ok {
		return false
	}
	scan, ok := filter.Input.(*plan.Scan)
	if !ok || scan.Relation.Kind != catalog.Table || len(scan.Relation.Key) == 0 {
		return false
	}
	return !slices.ContainsFunc(scan.Relation.Key, func(column int) bool {
		c := &scan.Relation.Columns[column]
		isInteger := c.Type.OID == row.Int4 || c.Type.OID == row.Int8
		return !slices.Contains(shape.Equal, c.Name) || !isInteger
	})
}

// resolveShared returns the plan to run and its arguments. If p uses a shared plan in which parameters replace its integer literals, it returns
// that plan and the literals' values. Otherwise it returns p and args.
func (p *prepared) resolveShared(args []row.Value) (*prepared, []row.Value) {
	if p.shared != nil {
		return p.shared, p.args
	}
	return p, args
}
