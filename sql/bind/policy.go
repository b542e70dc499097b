package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// secured reports whether row-level security applies to the role on a relation. With row_security = off it fails with 42501 instead.
func (a *analyzer) secured(r *catalog.Relation) (bool, error) {
	if !r.Security.Enabled || a.o.As == nil || a.o.As.Bypasses(r) {
		return false, nil
	}
	if a.o.Unfiltered {
		e := errs.SQL(codes.InsufficientPrivilege, "query would be affected by row-level security policy for table %q", r.Name)
		if a.o.As.Owns(&r.Access) {
			e = e.WithHint("To disable the policy for the table's owner, use ALTER TABLE NO FORCE ROW LEVEL SECURITY.")
		}
		return false, e
	}
	return true, nil
}

// shown filters the scan of a relation by the USING conditions of the policies of each command.
func (a *analyzer) shown(r *catalog.Relation, scan plan.Node, commands ...string) (plan.Node, error) {
	if on, err := a.secured(r); !on {
		return scan, err
	}
	var all []expr.Expr
	for _, c := range commands {
		list, err := a.policies(r, c, false)
		if err != nil {
			return nil, err
		}
		for _, p := range list {
			all = append(all, p.Cond)
		}
	}
	return &plan.Secured{Input: &plan.Filter{Input: scan, Cond: expr.Conjunction(all)}}, nil
}

// written returns the conditions that a row must meet which a command writes. If the statement also reads the row, as RETURNING does, the
// policies of SELECT apply too.
func (a *analyzer) written(r *catalog.Relation, command string, read bool) ([]plan.RowPolicy, error) {
	if on, err := a.secured(r); !on {
		return nil, err
	}
	out, err := a.policies(r, command, true)
	if err != nil || !read {
		return out, err
	}
	more, err := a.policies(r, catalog.PolicySelect, false)
	return append(out, more...), err
}

// policies returns the conditions of the role's policies for a command: first the OR of the permissive policies, and then each restrictive
// one. With check, a policy's WITH CHECK takes the place of its USING.
func (a *analyzer) policies(r *catalog.Relation, command string, check bool) ([]plan.RowPolicy, error) {
	if slices.Contains(a.guarding, r.ID) {
		return nil, errs.SQL(codes.InvalidObjectDefinition, "infinite recursion detected in policy for relation %q", r.Name)
	}
	var permissive []expr.Expr
	var out []plan.RowPolicy
	includesRole := func(role uint32) bool { return role == catalog.Everybody || a.o.As.Has(role) }
	for i := range r.Policies {
		p := &r.Policies[i]
		coversCommand := p.Command == command || p.Command == catalog.PolicyAll
		if !coversCommand || !slices.ContainsFunc(p.Roles, includesRole) {
			continue
		}
		text := p.Using
		if check && p.Check != "" {
			text = p.Check
		}
		if text == "" { // A policy without the condition neither allows nor forbids a row.
			continue
		}
		cond, err := a.policyCondition(r, p, text)
		if err != nil {
			return nil, err
		}
		if p.Restrictive {
			out = append(out, plan.RowPolicy{Name: p.Name, Cond: cond})
		} else {
			permissive = append(permissive, cond)
		}
	}
	first := plan.RowPolicy{Cond: &expr.Const{Value: row.NewBool(false), Typ: row.T(row.Bool)}}
	switch len(permissive) {
	case 0: // what nothing allows is denied
		return []plan.RowPolicy{first}, nil
	case 1:
		first.Cond = permissive[0]
	default:
		first.Cond = &expr.Or{Args: permissive}
	}
	return append([]plan.RowPolicy{first}, out...), nil
}

// policyCondition binds the text of a policy, with the privileges of the role to which the policy applies.
func (a *analyzer) policyCondition(r *catalog.Relation, p *catalog.Policy, text string) (expr.Expr, error) {
	e, err := analyzeText(text, a.o.Catalog.Enums(), relationScope(r, "", nil), func(own *analyzer, s *scope, n *pg.Node) (expr.Expr, error) {
		own.o, own.demands, own.expanded = a.o, a.demands, a.expanded
		own.view = &catalog.Relation{Name: r.Name, DependsOn: p.DependsOn}
		own.guarding = append(slices.Clip(a.guarding), r.ID)
		return own.condition(s, n, inPolicy, "argument of WHERE")
	})
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	return e, nil
}

// guard returns the analyzer whose role decides the policies of the written table. For a write through a view, that is the analyzer of the
// view's query.
func (a *analyzer) guard() *analyzer {
	if a.into != nil {
		return a.into.own
	}
	return a
}

// hidingCommands returns the commands whose policies filter an entry of FROM.
func (a *analyzer) hidingCommands(rv *pg.RangeVar, alias string) []string {
	switch {
	case rv == a.target && a.hides != nil:
		return a.hides
	case a.locking.covers(alias):
		return []string{catalog.PolicySelect, catalog.PolicyUpdate}
	}
	return []string{catalog.PolicySelect}
}

// hiding returns the commands whose policies filter the target of an UPDATE or DELETE. SELECT is one if the statement reads columns.
func hiding(command string, read bool) []string {
	if read {
		return []string{command, catalog.PolicySelect}
	}
	return []string{command}
}

// namesColumns reports whether parts of a statement read columns.
func namesColumns(parts ...*pg.Node) bool {
	found := false
	for _, n := range parts {
		if n != nil {
			parse.Walk(n.ProtoReflect(), func(m protoreflect.Message) {
				_, is := m.Interface().(*pg.ColumnRef)
				found = found || is
			})
		}
	}
	return found
}

func notCurrentOf(r *catalog.Relation) error {
	return errs.SQL(codes.FeatureNotSupported, "WHERE CURRENT OF is not supported on table %q, whose rows policies hide from you", r.Name).
		WithHint("Name the row by its key.")
}

// OverRow is a query that gives a row if a condition with subqueries holds for a row of a relation, whose values are $1...
func OverRow(r *catalog.Relation, cond expr.Expr) plan.Node {
	v := &plan.Values{Output: plan.Output{Cols: relationColumns(r)}, Rows: [][]expr.Expr{nil}}
	for i, c := range r.Columns {
		v.Rows[0] = append(v.Rows[0], &expr.Param{N: i + 1, Typ: c.Type})
	}
	return &plan.Filter{Input: v, Cond: cond}
}
