package tidy

import (
	"encoding/json"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

const module = "github.com/miracledb/miracledb/"

// rows lists the packages floor by floor, and on each floor from left to right: a package imports lower floors, its own
// tree's root, and packages left of it. "tree/..." stands for a package and all below it.
var rows = [][]string{
	{"internal/errs", "internal/varint", "internal/unicode15", "internal/regex", "internal/limit", "internal/clock", "internal/ratelimit", "internal/workers", "internal/iolock", "internal/poison", "internal/ports", "internal/vfs", "internal/appender", "internal/lsm", "internal/spill", "internal/malloc", "internal/certs", "internal/peers", "internal/testenv/...", "internal/tidy"},
	{"internal/arrays", "internal/schema", "internal/row", "internal/row/...", "internal/delta"},
	{"log", "log/record", "log/topics", "log/admission", "log/aborted", "log/segment", "log/journal", "log/raft", "log/commits", "log/keys", "log/broker", "log/broker/brokertest", "log/external", "log/logtest", "log/anomaly", "log/group", "log/share", "log/access", "log/schemas", "log/kafka", "log/kafka/ecosystem"},
	{"processors", "processors/state", "processors/op", "processors/circuit", "processors/schedule"},
	{"views", "views/catalog", "views/rows", "views/heap", "views/columnar", "views/version", "views/viewstest"},
	{"sql", "sql/auth", "sql/parse", "sql/expr/calendar", "sql/expr/formatting", "sql/expr/elementary", "sql/expr/charset", "sql/expr/rawcipher", "sql/expr", "sql/plan", "sql/optimize", "sql/parametric", "sql/statistics", "sql/physical", "sql/ingest", "sql/exec", "sql/ivm/vector", "sql/ivm", "sql/duck/...", "sql/dist", "sql/plpgsql", "sql/routine", "sql/bind/outputname", "sql/bind/rowpattern", "sql/bind/textedit", "sql/bind", "sql/bind/ddl", "sql/txn/buffer", "sql/txn", "sql/txn/txntest", "sql/write", "sql/restate", "sql/backfill", "sql/temporary", "sql/settings", "sql/pgcatalog", "sql/route", "sql/schemachange", "sql/admin", "sql/session", "sql/pgwire", "sql/pgwire/programs", "sql/logictest", "sql/isolationtest", "sql/historytest"},
	{"backup"},
	{"connectors/...", "features/..."},
	{"deploy", "server/runner/changes", "server/runner/tick", "server/runner/apply", "server/runner/watchdog", "server/runner/checkpoint", "server/runner/viewstore", "server/runner/inspect", "server/runner/columnwriter", "server/runner/view", "server/runner/maintain", "server/runner/exchange", "server/runner",
		"server/node/tasks", "server/node/httpserver", "server/node/tunnel", "server/node/kafkametrics", "server/node/memory", "server/node/datadir", "server/node/replica", "server/node/losses", "server/node/purge", "server/node/expiry", "server/node/clone", "server/node/mode", "server/node/peerset", "server/node/single", "server/node/raftmember", "server/node/shardset", "server/node/overkafka",
		"server/node", "server/node/nodetest", "server/node/tests/...", "server/simulation/machine", "server/simulation", "server/bench/flights", "server/bench", "server/cli"},
	{"cmd/..."},
}

// never is what processors and views may not see of each other, though they stand on different rows here.
var never = [][2]string{{"processors", "views"}, {"views", "processors"}}

// only lists modules that may be imported in few places (tests may import anything).
var only = map[string][]string{
	"github.com/jackc/pglogrepl":           {"connectors/postgres", "server/simulation"},
	"go.etcd.io/raft/v3":                   {"log/raft"},
	"google.golang.org/grpc":               {"internal/peers"},
	"github.com/duckdb/":                   {"sql/duck"},
	"github.com/twmb/franz-go/pkg/kgo":     {"internal/testenv/kafkatest", "server/node/tests", "log/external", "server/cli", "server/bench"},
	"github.com/twmb/franz-go/pkg/kadm":    {"internal/testenv/kafkatest", "server/node/tests", "log/external", "server/cli", "server/bench"},
	"github.com/cockroachdb/pebble/v2/vfs": {"internal/vfs"},
	"github.com/pganalyze/pg_query_go":     {"sql/parse", "sql/plpgsql", "sql/routine", "sql/bind"},
	"github.com/ThreeDotsLabs/watermill":   {"connectors/bus"},
	"log/slog":                             {"server/node", "server/simulation", "connectors", "cmd", "server/cli"},
	"github.com/cockroachdb/pebble/v2":     {"internal/lsm", "internal/spill", "views/heap", "log/keys", "log/external", "internal/vfs"},
	"github.com/prometheus/client_golang":  {"server/node", "connectors/http"},
	module + "features/":                   {"server/node", "cmd"}, // so that each can be deleted
}

// banned is imported nowhere but in tests.
var banned = map[string]string{
	"log":          "use errors, and log/slog where logging is allowed",
	"database/sql": "tests only, as stdsql",

	"github.com/apache/arrow/go/v17/arrow/flight":            flightConflict,
	"github.com/apache/arrow/go/v17/arrow/flight/flightsql":  flightConflict,
	"github.com/apache/arrow/go/v17/arrow/flight/gen/flight": flightConflict,
}

const flightConflict = "use the Flight of arrow-go/v18: both register Flight.proto, so a program with both panics at its start"

type goPackage struct {
	ImportPath, Dir, Doc string
	GoFiles, Imports     []string
}

var listPackages = sync.OnceValues(func() ([]byte, error) {
	cmd := exec.Command("go", "list", "-json=ImportPath,Dir,Doc,GoFiles,Imports", "./...")
	cmd.Dir = "../.."
	return cmd.Output()
})

func packages(t *testing.T) []goPackage {
	t.Helper()
	out, err := listPackages()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var ps []goPackage
	for dec := json.NewDecoder(strings.NewReader(string(out))); dec.More(); {
		var p goPackage
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		ps = append(ps, p)
	}
	return ps
}

// place gives the floor and column of a package; -1 when it stands nowhere.
func place(pkg string) (floor, column int) {
	floor, column = -1, -1
	for f, r := range rows {
		for c, name := range r {
			tree, all := strings.CutSuffix(name, "/...")
			if pkg == name || all && (pkg == tree || strings.HasPrefix(pkg, tree+"/")) {
				return f, c
			}
		}
	}
	return floor, column
}

func within(pkg string, places []string) bool {
	return slices.ContainsFunc(places, func(p string) bool { return pkg == p || strings.HasPrefix(pkg, p+"/") })
}

func tree(pkg string) string { t, _, _ := strings.Cut(pkg, "/"); return t }

func TestFloors(t *testing.T) {
	for _, p := range packages(t) {
		pkg := strings.TrimPrefix(p.ImportPath, module)
		floor, column := place(pkg)
		if floor < 0 {
			t.Errorf("%s has no place in the layers: see internal/tidy and ARCHITECTURE.md", pkg)
			continue
		}
		for _, imp := range p.Imports {
			checkModule(t, pkg, imp)
			if !strings.HasPrefix(imp, module) {
				continue
			}
			dep := strings.TrimPrefix(imp, module)
			f, c := place(dep)
			switch {
			case dep == "internal/testenv" && !within(pkg, []string{dep, "server/node/nodetest", "server/node/tests"}):
				t.Errorf("%s imports %s outside a test", pkg, dep)
			case f > floor, f == floor && c > column:
				t.Errorf("%s (floor %d) imports %s (floor %d), which stands above it or to its right", pkg, floor, dep, f)
			}
			for _, n := range never {
				if tree(pkg) == n[0] && tree(dep) == n[1] {
					t.Errorf("%s imports %s: they meet in internal/delta", pkg, dep)
				}
			}
		}
	}
}

// A place that no package has keeps nothing in order.
func TestEveryPlaceIsTaken(t *testing.T) {
	all := packages(t)
	for _, name := range slices.Concat(rows...) {
		tree := strings.TrimSuffix(name, "/...")
		if !slices.ContainsFunc(all, func(p goPackage) bool { return within(strings.TrimPrefix(p.ImportPath, module), []string{tree}) }) {
			t.Errorf("there is no package %s", name)
		}
	}
}

func checkModule(t *testing.T, pkg, imp string) {
	t.Helper()
	if why, bad := banned[imp]; bad {
		t.Errorf("%s imports %q: %s", pkg, imp, why)
	}
	if strings.HasPrefix(imp, module+pkg+"/") {
		return // its own children
	}
	for mod, places := range only {
		if (imp == mod || strings.HasPrefix(imp, strings.TrimSuffix(mod, "/")+"/")) && !within(pkg, places) {
			t.Errorf("%s imports %s, which only %v may", pkg, imp, places)
		}
	}
}

func TestEveryPackageTellsItsStory(t *testing.T) {
	for _, p := range packages(t) {
		if p.Doc == "" && len(p.GoFiles) > 0 {
			t.Errorf("%s has no package comment", p.ImportPath)
		}
	}
}

func TestPackageNames(t *testing.T) {
	for _, p := range packages(t) {
		name := p.ImportPath[strings.LastIndexByte(p.ImportPath, '/')+1:]
		switch name {
		case "util", "utils", "common", "helper", "helpers", "manager", "base", "v2", "misc":
			t.Errorf("%s: a package says what it is for", p.ImportPath)
		}
	}
}
