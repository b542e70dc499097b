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

// The file has each name with the number of its overloads in the releases of level 1 and of level 2.
func TestEveryFunctionHasItsLevel(t *testing.T) {
	text, err := os.ReadFile("testdata/released-functions.txt")
	if err != nil {
		t.Fatal(err)
	}
	released := map[string][2]int{}
	for _, f := range expr.Functions() {
		released[f.Name] = [2]int{}
	}
	for line := range strings.Lines(string(text)) {
		var name string
		var counts [2]int
		if _, err := fmt.Sscan(line, &name, &counts[0], &counts[1]); err != nil {
			t.Fatal(err)
		}
		released[name] = counts
	}
	for name, want := range released {
		var allowed [2]int
		for _, f := range expr.Overloads(name) {
			need := bind.NeedOfFunction(name)
			for _, arg := range f.Args {
				need.Raise(bind.NeedOfType(arg))
			}
			for i := range allowed {
				if need.Level <= i+1 {
					allowed[i]++
				}
			}
		}
		if allowed != want {
			t.Errorf("levels 1 and 2 allow %v overloads of %s, and their releases have %v: see functionLevels", allowed, name, want)
		}
	}
}

func TestEveryTypeHasItsLevel(t *testing.T) {
	const inFirstRelease = 44
	count := 0
	for _, d := range row.Descriptors() {
		if bind.NeedOfType(d.OID).Level == 0 {
			count++
		}
	}
	if count != inFirstRelease {
		t.Errorf("%d types have no level, and the first release with clusters has %d: see typeLevels", count, inFirstRelease)
	}
}

func TestNeedOfSQL(t *testing.T) {
	for stored, want := range map[string]bind.Need{
		"lower(s) || 'encrypt(' || pg_lsn":       {},
		"encrypt(s::bytea, 'k', 'aes')":          {Level: log.LevelChecked, What: "encrypt()"},
		"d @? '$.a'":                             {Level: log.LevelChecked, What: "the operator @?"},
		"'{}'::pg_lsn[]":                         {Level: log.LevelChecked, What: "the type pg_lsn"},
		"B'1' = B'0'":                            {Level: log.LevelChecked, What: "the type bit"},
		"SELECT int4send(1), int2send(1) FROM t": {Level: log.LevelOwnSettings, What: "int2send()"},
		"public.digest(s, 'md5')":                {Level: log.LevelOwnSettings, What: "public.digest()"},
	} {
		if got := bind.NeedOfSQL(stored); got != want {
			t.Errorf("%s needs %v, want %v", stored, got, want)
		}
	}
}
