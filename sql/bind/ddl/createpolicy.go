package ddl

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// policyStatement checks CREATE and ALTER POLICY; nil for another statement.
func (a *checker) policyStatement(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_CreatePolicyStmt:
		return a.createPolicy(t.CreatePolicyStmt)
	case *pg.Node_AlterPolicyStmt:
		return a.alterPolicy(t.AlterPolicyStmt)
	case *pg.Node_RenameStmt:
		if t.RenameStmt.RenameType == pg.ObjectType_OBJECT_POLICY {
			return a.renamePolicy(t.RenameStmt)
		}
	}
	return nil, nil
}

// policyTable finds the table of a policy, which must be the role's own.
func (a *checker) policyTable(rv *pg.RangeVar) (*catalog.Relation, error) {
	r, err := a.Relation(rv)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if err := r.System(); err != nil {
		return nil, err
	}
	if err := a.owned(r); err != nil {
		return nil, err
	}
	if r.Kind != catalog.Table && r.Kind != catalog.Stream && r.Kind != catalog.MaterializedView {
		return nil, errs.SQL(codes.WrongObjectType, "%q is not a table", r.Name)
	}
	return r, nil
}

func policyNamed(r *catalog.Relation, name string) int {
	return slices.IndexFunc(r.Policies, func(p catalog.Policy) bool { return p.Name == name })
}

func (a *checker) createPolicy(n *pg.CreatePolicyStmt) (plan.Statement, error) {
	command := map[string]string{"all": catalog.PolicyAll, "select": catalog.PolicySelect, "insert": catalog.PolicyInsert, "update": catalog.PolicyUpdate, "delete": catalog.PolicyDelete}[n.CmdName]
	if (command == catalog.PolicySelect || command == catalog.PolicyDelete) && n.WithCheck != nil {
		return nil, errs.SQL(codes.Syntax, "WITH CHECK cannot be applied to SELECT or DELETE")
	}
	if command == catalog.PolicyInsert && n.Qual != nil {
		return nil, errs.SQL(codes.Syntax, "only WITH CHECK expression allowed for INSERT")
	}
	r, err := a.policyTable(n.Table)
	if err != nil {
		return nil, err
	}
	if policyNamed(r, n.PolicyName) >= 0 {
		return nil, errs.SQL(codes.DuplicateObject, "policy %q for table %q already exists", n.PolicyName, r.Name)
	}
	p := &catalog.Policy{Name: n.PolicyName, Command: command, Restrictive: !n.Permissive}
	return &plan.SetPolicy{Table: r, New: p, To: roleSpecs(n.Roles)}, a.policyTexts(r, p, n.Qual, n.WithCheck)
}

func (a *checker) alterPolicy(n *pg.AlterPolicyStmt) (plan.Statement, error) {
	r, err := a.policyTable(n.Table)
	if err != nil {
		return nil, err
	}
	i := policyNamed(r, n.PolicyName)
	if i < 0 {
		return nil, noPolicy(r, n.PolicyName)
	}
	p := r.Policies[i]
	switch {
	case (p.Command == catalog.PolicySelect || p.Command == catalog.PolicyDelete) && n.WithCheck != nil:
		return nil, errs.SQL(codes.Syntax, "only USING expression allowed for SELECT, DELETE")
	case p.Command == catalog.PolicyInsert && n.Qual != nil:
		return nil, errs.SQL(codes.Syntax, "only WITH CHECK expression allowed for INSERT")
	}
	return &plan.SetPolicy{Table: r, Old: p.Name, New: &p, To: roleSpecs(n.Roles)}, a.policyTexts(r, &p, n.Qual, n.WithCheck)
}

func (a *checker) renamePolicy(n *pg.RenameStmt) (plan.Statement, error) {
	r, err := a.policyTable(n.Relation)
	if err != nil {
		return nil, err
	}
	i := policyNamed(r, n.Subname)
	if i < 0 {
		return nil, noPolicy(r, n.Subname)
	}
	if policyNamed(r, n.Newname) >= 0 {
		return nil, errs.SQL(codes.DuplicateObject, "policy %q for table %q already exists", n.Newname, r.Name)
	}
	p := r.Policies[i]
	p.Name = n.Newname
	return &plan.SetPolicy{Table: r, Old: n.Subname, New: &p}, nil
}

func (a *checker) dropPolicy(n *pg.DropStmt) (plan.Statement, error) {
	path := parse.Names(n.Objects[0].GetList().GetItems())
	name, table := path[len(path)-1], parse.RangeVar(path[:len(path)-1])
	if n.MissingOk && a.Lookup(table.Schemaname, table.Relname) == nil {
		return &plan.SetPolicy{Notice: "relation \"" + table.Relname + "\" does not exist, skipping"}, nil
	}
	r, err := a.policyTable(table)
	if err != nil {
		return nil, err
	}
	if policyNamed(r, name) >= 0 {
		return &plan.SetPolicy{Table: r, Old: name}, nil
	}
	if n.MissingOk {
		return &plan.SetPolicy{Notice: "policy \"" + name + "\" for relation \"" + r.Name + "\" does not exist, skipping"}, nil
	}
	return nil, noPolicy(r, name)
}

func noPolicy(r *catalog.Relation, name string) error {
	return errs.SQL(codes.UndefinedObject, "policy %q for table %q does not exist", name, r.Name)
}

// policyTexts checks the conditions of a policy and notes their texts, which mean the same under any search path.
func (a *checker) policyTexts(r *catalog.Relation, p *catalog.Policy, using, check *pg.Node) error {
	p.DependsOn = slices.Clone(p.DependsOn)
	for _, one := range []struct {
		node *pg.Node
		text *string
	}{{using, &p.Using}, {check, &p.Check}} {
		if one.node == nil {
			continue
		}
		e, err := a.Expression(one.node, r, bind.PolicyExpr)
		if err != nil {
			return parse.WithoutPosition(err)
		}
		if expr.HasSet(e) {
			return errs.SQL(codes.FeatureNotSupported, "set-returning functions are not allowed in policy expressions")
		}
		tree := proto.Clone(one.node).(*pg.Node)
		a.Respell(tree)
		if err := a.number(tree); err != nil {
			return err
		}
		p.DependsOn = a.Qualify(tree, p.DependsOn)
		if *one.text, err = parse.ExprText(tree); err != nil {
			return err
		}
	}
	return nil
}
