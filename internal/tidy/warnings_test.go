package tidy

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var rewriteWarnings = flag.Bool("rewrite-warnings", false, "add new warnings to "+warningsFile+", without a reason, and remove those that are gone")

const warningsFile = "testdata/warnings.txt"

// TestEveryWarningHasAReason keeps the list of the warnings that a session can send. A statement whose result would be lost or wrong must
// fail instead.
func TestEveryWarningHasAReason(t *testing.T) {
	sent, list := findWarnings(t), readWarningList(t)
	if *rewriteWarnings {
		list.update(sent)
		if err := os.WriteFile(warningsFile, []byte(list.String()), 0o666); err != nil {
			t.Fatal(err)
		}
	}
	const update = "run go test ./internal/tidy -run TestEveryWarning -rewrite-warnings"
	listed := list.reasons
	for _, warning := range slices.Sorted(maps.Keys(sent)) {
		if listed[warning] == "" {
			t.Errorf("%s sends a warning without a reason: %s\nRefuse the statement, or %s and write why nothing is lost or wrong.", sent[warning], warning, update)
		}
	}
	for _, warning := range slices.Sorted(maps.Keys(listed)) {
		if sent[warning] == "" {
			t.Errorf("%s lists a warning that is gone: %s\nTo remove it, %s.", warningsFile, warning, update)
		}
	}
}

// findWarnings returns the place of each warning, by its package and its text.
func findWarnings(t *testing.T) map[string]string {
	found, files := map[string]string{}, token.NewFileSet()
	eachSourceFile(t, func(path string) {
		name, _ := filepath.Rel(root, path)
		if !within(name, []string{"sql", "connectors", "features"}) {
			return // No other package has a session.
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			function := "a declaration"
			if f, ok := decl.(*ast.FuncDecl); ok {
				function = f.Name.Name
			}
			if strings.EqualFold(function, "warn") { // It sends the warnings of its callers.
				continue
			}
			ast.Inspect(decl, func(n ast.Node) bool {
				if parts, sends := partsOfWarning(n); sends {
					found[filepath.Dir(name)+": "+textOfWarning(parts, function)] = files.Position(n.Pos()).String()
				}
				return true
			})
		}
	})
	return found
}

// partsOfWarning returns the arguments or fields of a node that sends a warning: a call of warn or Warn, or anything that has the severity.
func partsOfWarning(n ast.Node) (parts []ast.Expr, sends bool) {
	switch n := n.(type) {
	case *ast.CallExpr:
		if len(n.Args) == 0 {
			return nil, false
		}
		callee, _ := n.Fun.(*ast.Ident)
		if selector, ok := n.Fun.(*ast.SelectorExpr); ok {
			callee = selector.Sel
		}
		// The server's log has a Warn too, whose first argument is its message and not an SQLSTATE.
		if callee != nil && (callee.Name == "warn" || callee.Name == "Warn" && isState(n.Args[0])) {
			return n.Args, true
		}
		return n.Args, slices.ContainsFunc(n.Args, isWarningSeverity)
	case *ast.CompositeLit:
		return n.Elts, slices.ContainsFunc(n.Elts, isWarningSeverity)
	case *ast.AssignStmt:
		return n.Rhs, slices.ContainsFunc(n.Rhs, isWarningSeverity)
	case *ast.ReturnStmt:
		return n.Results, slices.ContainsFunc(n.Results, isWarningSeverity)
	}
	return nil, false
}

func isState(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.SelectorExpr:
		pkg, _ := e.X.(*ast.Ident)
		return pkg != nil && (pkg.Name == "codes" || pkg.Name == "errs") || e.Sel.Name == "State"
	case *ast.Ident:
		return e.Name == "state"
	}
	return false
}

func isWarningSeverity(e ast.Expr) bool {
	if field, ok := e.(*ast.KeyValueExpr); ok {
		return isWarningSeverity(field.Key) || isWarningSeverity(field.Value)
	}
	literal, ok := e.(*ast.BasicLit)
	return ok && literal.Value == `"WARNING"`
}

// textOfWarning returns the first text of several words among the parts. A warning that has none is named by its function.
func textOfWarning(parts []ast.Expr, function string) (text string) {
	for _, part := range parts {
		ast.Inspect(part, func(n ast.Node) bool {
			if literal, ok := n.(*ast.BasicLit); ok && text == "" && literal.Kind == token.STRING && strings.Count(literal.Value, " ") > 1 {
				text, _ = strconv.Unquote(literal.Value)
			}
			return text == ""
		})
	}
	if text == "" {
		return "in " + function
	}
	return strings.TrimSpace(text)
}

// warningList is the content of warningsFile.
type warningList struct {
	comment string
	reasons map[string]string // by warning
}

func readWarningList(t *testing.T) *warningList {
	text, err := os.ReadFile(warningsFile)
	if err != nil {
		t.Fatal(err)
	}
	list, warning := &warningList{reasons: map[string]string{}}, ""
	for line := range strings.Lines(string(text)) {
		switch trimmed := strings.TrimSpace(line); {
		case trimmed == "":
		case line[0] == '#':
			list.comment += line
		case line[0] == '\t':
			list.reasons[warning] = strings.TrimSpace(list.reasons[warning] + " " + trimmed)
		default:
			warning = trimmed
			list.reasons[warning] = ""
		}
	}
	return list
}

func (l *warningList) update(sent map[string]string) {
	reasons := map[string]string{}
	for warning := range sent {
		reasons[warning] = l.reasons[warning]
	}
	l.reasons = reasons
}

func (l *warningList) String() string {
	var text strings.Builder
	text.WriteString(l.comment + "\n")
	for _, warning := range slices.Sorted(maps.Keys(l.reasons)) {
		text.WriteString(warning + "\n\t" + l.reasons[warning] + "\n")
	}
	return text.String()
}
