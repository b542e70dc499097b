package tidy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// secondMechanisms find code that repeats a job which has its place, by what to use instead.
var secondMechanisms = map[string]*regexp.Regexp{
	"a constructor of sql/expr/ctx.go": regexp.MustCompile(`[^\]]expr\.Ctx\{`),
	"clock.Backoff":                    regexp.MustCompile(`2 ?\* ?[\w.]*(pause|wait|delay),`),
	"varint.Decoder":                   regexp.MustCompile(`\*decoder\) .*\n.*binary\.Uvarint\(`),
}

func TestOneMechanismForEachJob(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/semantics.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range packages(t) {
		for _, name := range p.GoFiles {
			path := strings.TrimPrefix(p.ImportPath, module) + "/" + name
			source, err := os.ReadFile(filepath.Join(p.Dir, name))
			if err != nil {
				t.Fatal(err)
			}
			for use, pattern := range secondMechanisms {
				if found := pattern.Find(source); found != nil {
					t.Errorf("%s has %q: use %s", path, found, use)
				}
			}
			if strings.Contains(name, "released") && !strings.Contains(string(page), "`"+path+"`") {
				t.Errorf("docs/internals/semantics.md does not list %s", path)
			}
		}
	}
}
