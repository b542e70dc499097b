package logictest

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/datadriven"

	_ "github.com/miracledb/miracledb/features/i18n" // the collations
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) {
	_ = flag.Set("datadriven-quiet", "true")
	nodetest.Main(m)
}

func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts", err)
	}
	keepPostgres(t)
	var mu sync.Mutex
	totals := map[string]outcome{}
	t.Cleanup(func() {
		for _, c := range configurations {
			t.Logf("in all, %s %v", c.name, totals[c.name])
		}
	})
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			s := readScript(t, file)
			if flag.Lookup("rewrite").Value.String() == "true" {
				rewrite(t, file, s)
				return
			}
			inEach(t, s, configurations, func(t *testing.T, name string, o outcome) {
				for _, fault := range o.faults {
					t.Errorf("%s: %s", file, fault)
				}
				t.Log(o)
				mu.Lock()
				defer mu.Unlock()
				totals[name] = totals[name].plus(o)
			})
		})
	}
}

func readScript(t *testing.T, file string) *script {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	s, err := parseScript(t, string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return s
}

// inEach runs a script as a subtest for each configuration that it does not leave out.
func inEach(t *testing.T, s *script, list []configuration, report func(t *testing.T, name string, o outcome)) {
	for _, c := range list {
		if s.runs(c.name) {
			t.Run(c.name, func(t *testing.T) { report(t, c.name, runScript(t, s, c)) })
		}
	}
}

// rewrite stores PostgreSQL's answers in a script, and the row executor's where PostgreSQL has none or differs on purpose.
func rewrite(t *testing.T, file string, s *script) {
	answers := map[string]map[*step][]string{}
	sources := slices.DeleteFunc(slices.Clone(configurations), func(c configuration) bool { return c.name != "row" && c.name != "postgres" })
	inEach(t, s, sources, func(_ *testing.T, name string, o outcome) { answers[name] = o.answers })
	if t.Failed() || s.runs("postgres") && answers["postgres"] == nil || s.runs("row") && answers["row"] == nil {
		t.Fatal("rewriting needs the answers of PostgreSQL and of the row executor")
	}
	steps := s.steps
	datadriven.RunTest(t, file, func(*testing.T, *datadriven.TestData) string {
		st := steps[0]
		steps = steps[1:]
		lines, answered := answers["row"][st]
		if theirs, ok := answers["postgres"][st]; ok && !slices.Contains(st.differs, "postgres") {
			lines = merge(theirs, lines)
		} else if !answered || slices.Contains(st.differs, "row") {
			return st.expected
		}
		return strings.Join(lines, "\n")
	})
}
