package tidy

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// modeFiles are the files of server/node that choose a mode, or validate the flags that choose it.
var modeFiles = []string{"config.go", "membership.go", "secure.go", "mode.go"}

// modeQuestions are the fields and methods of node.Config that tell the mode.
var modeQuestions = []string{"Brokers", "ClusterAddress", "Follow", "Replicate", "clustered", "sharded", "kafkaMember", "restoredSet"}

// logKinds are the types that tell the mode when a log is asserted to have them.
var logKinds = []string{"log.SharedLog", "log.Replicated", "*broker.Broker", "*external.Log", "*external.Follower", "*external.Member"}

// asksForTheMode lists the packages and files outside log and the mode's own files that may ask, each with its reason.
var asksForTheMode = map[string]string{
	"backup":                          "offsets in a Kafka cluster do not rise with Positions, so a backup renumbers them and needs every append",
	"connectors/http/topics.go":       "only a Kafka cluster has topics that the database has not declared",
	"features/zk/merkle/removal.go":   "the leader writes through its term's handle, and a feature cannot import the node",
	"server/node/datadir/snapshot.go": "it links the log's files for stopped servers too, which have no mode",
	"server/node/nodetest":            "tests inspect a member's roles",
	"server/node/overkafka":           "it implements the modes over Kafka",
	"server/node/stores.go":           "a Kafka cluster that continues a backup lacks the earlier records",
	"server/node/tests":               "tests fake a member's roles",
	"server/runner/exchange":          "it implements the exchange between shards",
	"server/runner/rebuild.go":        "a shard holds only some partitions",
	"sql/route/past.go":               "over Kafka, a node that catches up has no state of its views between long ticks",
	"sql/schemachange":                "a topic in a Kafka cluster may exist already, or belong to another program",
	"sql/session/catchup.go":          "producers write to a Kafka cluster past the sequencer, so statements first wait for their records",
	"sql/session/walsender.go":        "an LSN is a Position in one log, and each shard has a log of its own",
	"sql/txn":                         "a Kafka cluster orders a commit only after it has taken the records",
	"views/version/reach.go":          "a client's Position may come from a member that is ahead",
}

// TestOnlyModesAskForTheMode keeps conditions on the mode out of shared code. In server/node, use a trait or a part of the mode: see server/node/mode.
func TestOnlyModesAskForTheMode(t *testing.T) {
	used := map[string]bool{}
	for _, p := range packages(t) {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		for _, name := range p.GoFiles {
			if tree(pkg) == "log" || pkg == "server/node" && slices.Contains(modeFiles, name) {
				continue
			}
			for _, question := range questionsAboutTheMode(t, filepath.Join(p.Dir, name), pkg == "server/node") {
				allowed := false
				for place := range asksForTheMode {
					if within(pkg+"/"+name, []string{place}) {
						used[place], allowed = true, true
					}
				}
				if !allowed {
					t.Errorf("%s asks which mode the node runs in", question)
				}
			}
		}
	}
	for place := range asksForTheMode {
		if !used[place] {
			t.Errorf("%s does not ask for the mode: remove its exception", place)
		}
	}
}

// questionsAboutTheMode returns the place and text of each question about a log's kind and each test for shards in a file.
// With config, it also returns each use of modeQuestions.
func questionsAboutTheMode(t *testing.T, path string, config bool) (questions []string) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(node ast.Node) bool {
		var asking []ast.Expr
		switch e := node.(type) {
		case *ast.TypeAssertExpr:
			if e.Type != nil {
				asking = []ast.Expr{e.Type}
			}
		case *ast.CaseClause:
			asking = e.List
		case *ast.BinaryExpr:
			if strings.HasSuffix(types.ExprString(e.X), ".Shards") && types.ExprString(e.Y) == "nil" {
				questions = append(questions, fset.Position(e.Pos()).String()+": "+types.ExprString(e))
			}
		case *ast.CallExpr:
			if called := strings.ToLower(types.ExprString(e.Fun)); strings.HasSuffix(called, "log.shared") || called == "l.shared" {
				questions = append(questions, fset.Position(e.Pos()).String()+": "+types.ExprString(e))
			}
		case *ast.SelectorExpr:
			if config && slices.Contains(modeQuestions, e.Sel.Name) && strings.HasSuffix(types.ExprString(e.X), ".config") {
				questions = append(questions, fset.Position(e.Pos()).String()+": "+types.ExprString(e))
			}
		}
		for _, e := range asking {
			if kind := types.ExprString(e); slices.Contains(logKinds, kind) {
				questions = append(questions, fset.Position(e.Pos()).String()+": "+kind)
			}
		}
		return true
	})
	return questions
}
