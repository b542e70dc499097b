package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// testSupport are the packages that only tests use.
var testSupport = []string{"internal/testenv", "log/logtest", "log/broker/brokertest", "server/node/nodetest", "server/node/tests", "server/simulation"}

func TestEveryTestHasAFixedSeed(t *testing.T) {
	fset := token.NewFileSet()
	for _, p := range packages(t) {
		_, dir, _ := strings.Cut(p.ImportPath, "miracledb/miracledb/")
		pattern := "*_test.go"
		if slices.ContainsFunc(testSupport, func(tree string) bool { return strings.HasPrefix(dir+"/", tree+"/") }) {
			pattern = "*.go"
		}
		paths, _ := filepath.Glob(filepath.Join(root, dir, pattern))
		for _, path := range paths {
			f, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, call := range findUnseeded(f) {
				t.Errorf("%s: this draws from the global generator; use seeded.For, or rand.New with a constant seed", fset.Position(call.Pos()))
			}
		}
	}
}

// findUnseeded returns the calls of functions of math/rand, apart from its constructors.
func findUnseeded(f *ast.File) (calls []*ast.CallExpr) {
	for _, spec := range f.Imports {
		if !strings.HasPrefix(spec.Path.Value, `"math/rand`) {
			continue
		}
		name := "rand"
		if spec.Name != nil {
			name = spec.Name.Name
		}
		for n := range ast.Preorder(f) {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				continue
			}
			function, ok := call.Fun.(*ast.SelectorExpr)
			if !ok || strings.HasPrefix(function.Sel.Name, "New") {
				continue
			}
			if from, ok := function.X.(*ast.Ident); ok && from.Name == name {
				calls = append(calls, call)
			}
		}
	}
	return calls
}
