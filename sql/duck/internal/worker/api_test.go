package worker

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// The compiler refuses a function that api.h declares differently from DuckDB, a layout that has changed, and a constant of another value.
func TestAPIMatchesDuckDB(t *testing.T) {
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/duckdb/duckdb-go-bindings/lib/linux-"+runtime.GOARCH).Output()
	if err != nil {
		t.Fatal(err)
	}
	api, err := os.ReadFile("api.h")
	if err != nil {
		t.Fatal(err)
	}
	source := "#include <duckdb.h>\n"
	for _, function := range regexp.MustCompile(`(duckdb_\w+)\([^*]`).FindAllSubmatch(api, -1) {
		source += fmt.Sprintf("_Static_assert(sizeof(&%s), \"exists\");\n", function[1])
	}
	for _, constant := range regexp.MustCompile(`(\w+) = (\d+)`).FindAllSubmatch(api, -1) {
		source += fmt.Sprintf("_Static_assert(%s == %s, %[1]q);\n", constant[1], constant[2])
	}
	cc := exec.Command("cc", "-fsyntax-only", "-I.", "-I"+strings.TrimSpace(string(dir)), "-xc", "-")
	cc.Stdin = strings.NewReader(source + "#include \"api.h\"\n")
	if out, err := cc.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
