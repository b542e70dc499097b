package bind_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
)

// The file has each name with the number of its overloads in the previous release.
func TestEveryFunctionHasItsLevel(t *testing.T) {
	text, err := os.ReadFile("testdata/released-functions.txt")
	if err != nil {
		t.Fatal(err)
	}
	released := map[string]int{}
	for _, f := range expr.Functions() {
		released[f.Name] = 0
	}
	for line := range strings.Lines(string(text)) {
		var name string
		var count int
		if _, err := fmt.Sscan(line, &name, &count); err != nil {
			t.Fatal(err)
		}
		released[name] = count
	}
	for name, want := range released {
		allowed := 0
		for _, f := range expr.Overloads(name) {
			need := bind.NeedOfFunction(name)
			for _, arg := range f.Args {
				need.Raise(bind.NeedOfType(arg))
			}
			if need.Level < log.Level {
				allowed++
			}
		}
		if allowed != want {
			t.Errorf("the previous level allows %v overloads of %s, and its release has %v: see functionLevels", allowed, name, want)
		}
	}
}

func TestEveryTypeHasItsLevel(t *testing.T) {
	const inPreviousRelease = 50
	count := 0
	for _, d := range row.Descriptors() {
		if bind.NeedOfType(d.OID).Level == 0 {
			count++
		}
	}
	if count != inPreviousRelease {
		t.Errorf("%d types have no level, and the previous release has %d: see typeLevels", count, inPreviousRelease)
	}
}
