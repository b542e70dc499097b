package tidy

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
)

// TestPython looks for faults in all Python code, tests too, and holds the client to ruff's default rules. It checks the types of the client,
// and of what the program itself runs.
func TestPython(t *testing.T) {
	if testing.Short() {
		t.Skip("installs a linter")
	}
	python := testenv.PythonVenv(t, testenv.PythonLint...)
	for _, check := range []string{
		"ruff check --select E4,E7,E9,F .",
		"ruff check --line-length 160 connectors/clients/python",
		"mypy --strict --ignore-missing-imports server/bench/duckdb_peer.py connectors/clients/python/miracledb",
	} {
		words := strings.Fields(check)
		cmd := exec.Command(filepath.Join(filepath.Dir(python), words[0]), words[1:]...)
		cmd.Dir = root
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", check, err, out)
		}
	}
}
