package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"testing"
)

func TestNoStatementIsHidden(t *testing.T) {
	fset, fallible := token.NewFileSet(), map[string]bool{}
	var files []*ast.File
	eachSourceFile(t, func(path string) {
		f, err := parser.ParseFile(fset, path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		if ast.IsGenerated(f) {
			return
		}
		files = append(files, f)
		for n := range ast.Preorder(f) {
			noteFallible(n, fallible)
		}
	})
	for _, f := range files {
		for n := range ast.Preorder(f) {
			if findHidden(n) != nil {
				t.Errorf("%s: the condition does not use the statement before it; give that its own line", fset.Position(n.Pos()))
			}
			if isChain(n, fallible) {
				t.Errorf("%s: cmp.Or makes every call, also after an error; return early instead", fset.Position(n.Pos()))
			}
		}
	}
}

// findHidden returns the statement in the header of an if or a switch, unless the condition or a case uses what that statement assigns.
func findHidden(n ast.Node) ast.Stmt {
	var init ast.Stmt
	var tests []ast.Expr
	switch n := n.(type) {
	case *ast.IfStmt:
		init, tests = n.Init, []ast.Expr{n.Cond}
	case *ast.SwitchStmt:
		init, tests = n.Init, []ast.Expr{n.Tag}
		for _, clause := range n.Body.List {
			tests = append(tests, clause.(*ast.CaseClause).List...)
		}
	}
	assignment, ok := init.(*ast.AssignStmt)
	if !ok {
		return init
	}
	isUsed := func(target ast.Expr) bool {
		return slices.ContainsFunc(tests, func(test ast.Expr) bool { return test != nil && mentions(test, types.ExprString(target)) })
	}
	if assignment.Tok == token.DEFINE || slices.ContainsFunc(assignment.Lhs, isUsed) {
		return nil
	}
	return init
}

func mentions(in ast.Expr, text string) bool {
	for n := range ast.Preorder(in) {
		if e, ok := n.(ast.Expr); ok && types.ExprString(e) == text {
			return true
		}
	}
	return false
}

// nameOf returns the last name of a function or a variable.
func nameOf(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// noteFallible adds the name of a function, a method or a variable of a function type whose only result is an error.
func noteFallible(n ast.Node, names map[string]bool) {
	var name string
	var of ast.Expr
	switch n := n.(type) {
	case *ast.FuncDecl:
		name, of = n.Name.Name, n.Type
	case *ast.Field:
		if len(n.Names) > 0 {
			name, of = n.Names[0].Name, n.Type
		}
	case *ast.AssignStmt:
		if literal, ok := n.Rhs[0].(*ast.FuncLit); ok {
			name, of = nameOf(n.Lhs[0]), literal.Type
		}
	}
	// These names are also those of methods that only report something.
	if f, ok := of.(*ast.FuncType); ok && f.Results.NumFields() == 1 && nameOf(f.Results.List[0].Type) == "error" &&
		!slices.Contains([]string{"Err", "Error", "Failure", "Load", "fill", "fault"}, name) {
		names[name] = true
	}
}

// isChain reports whether a node is a cmp.Or that calls one of the named functions after its first argument.
func isChain(n ast.Node, fallible map[string]bool) bool {
	or, ok := n.(*ast.CallExpr)
	return ok && nameOf(or.Fun) == "Or" && types.ExprString(or.Fun) == "cmp.Or" && slices.ContainsFunc(or.Args[1:], func(arg ast.Expr) bool {
		call, ok := arg.(*ast.CallExpr)
		return ok && fallible[nameOf(call.Fun)]
	})
}
