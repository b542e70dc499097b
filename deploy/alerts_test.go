package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/testenv"
)

// Prometheus accepts every file of alert rules, and each NAME.yaml behaves as testdata/NAME_test.yaml expects.
func TestAlertRules(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	testenv.Need(t, "promtool (Debian's package prometheus)", err)
	rules, _ := filepath.Glob("alerts*.yaml") // the patterns are valid
	tests, _ := filepath.Glob("testdata/*_test.yaml")
	for _, name := range rules {
		if _, err := os.Stat(filepath.Join("testdata", strings.TrimSuffix(name, ".yaml")+"_test.yaml")); err != nil {
			t.Errorf("%s has no test: %v", name, err)
		}
	}
	for _, args := range [][]string{append([]string{"check", "rules", "--lint-fatal"}, rules...), append([]string{"test", "rules"}, tests...)} {
		if out, err := exec.CommandContext(t.Context(), promtool, args...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}
