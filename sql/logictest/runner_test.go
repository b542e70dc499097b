package logictest

import (
	"slices"
	"strings"
	"testing"
)

const sample = `
exec
create table t (id int primary key, v int)
insert into t values (1, 10), (2, 20)
update t set v = 5 where id = 1
----
CREATE TABLE
INSERT 0 2
UPDATE 1

query
select sum(v) from t
----
sum:int8
25

query
select count(*) from t
----
count:int8
3

query differs=(row, memory, segments, view, replay, postgres) why=(none)
select max(v) from t
----
max:int4
20

query
select count(*) from pg_class where relname = 't'
----
count:int8
1
`

// Each configuration finds the wrong answer and the needless mark, and counts only what it has answered itself.
func TestRunnerFindsFaults(t *testing.T) {
	keepPostgres(t)
	s, err := parseScript(t, sample)
	if err != nil {
		t.Fatal(err)
	}
	inEach(t, s, configurations, func(t *testing.T, name string, o outcome) {
		if len(o.faults) != 2 || !strings.HasPrefix(o.faults[0], "line 17:") || !strings.Contains(o.faults[1], "remove it from differs") {
			t.Errorf("faults: %q", o.faults)
		}
		want := map[string]int{"row": 4, "memory": 3, "segments": 3, "view": 3, "replay": 4, "postgres": 4}[name]
		if o.ran != want || name == "view" && o.incremental != want {
			t.Errorf("%v, want %d", o, want)
		}
	})
}

func TestRunnerFailsWithoutQueries(t *testing.T) {
	s, err := parseScript(t, "without postgres row replay\nthey run any query\n----\n\nquery\nselect count(*) > 0 as any from pg_class\n----\nany:bool\nt\n")
	if err != nil {
		t.Fatal(err)
	}
	inEach(t, s, configurations, func(t *testing.T, name string, o outcome) {
		if len(o.faults) != 1 || !strings.Contains(o.faults[0], name+" ran 0 queries") {
			t.Errorf("faults: %q", o.faults)
		}
	})
}

func TestInvalidScripts(t *testing.T) {
	for directive, want := range map[string]string{
		"select\n1":                        "unknown directive",
		"query sorted\nselect 1":           "unknown argument",
		"query skip=view\nselect 1":        "need a why",
		"query differs=duck why=x\nselect": "unknown configuration",
		"without view":                     "needs input",
		"produce\n{}":                      "need a topic",
	} {
		if _, err := parseScript(t, directive+"\n----\n"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", directive, err, want)
		}
	}
}

func TestComparison(t *testing.T) {
	for _, c := range []struct {
		expected, got  string
		anyOrder, want bool
	}{
		{"ERROR 22012", "ERROR 22012: division by zero", false, true},
		{"ERROR 22012: other words", "ERROR 22012: division by zero", false, false},
		{"ERROR 22003", "ERROR 22012: division by zero", false, false},
		{"a\n2\n1", "a\n1\n2", false, false},
		{"a\n2\n1", "a\n1\n2", true, true},
		{"a\n1\n1", "a\n1", true, false},
	} {
		if got := matches(c.expected, strings.Split(c.got, "\n"), c.anyOrder); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
	for query, want := range map[string]bool{"select a from t order by (a)": true, "fetch 2 from c": true,
		"select array_agg(a order by f(a)) from t": false, "select 'order by' from t": false} {
		if ordered(query) != want {
			t.Errorf("ordered(%q) is not %v", query, want)
		}
	}
	got := []string{formatValue(nil), formatValue([]byte{}), formatValue([]byte("NULL")), formatValue([]byte("a|b"))}
	if want := []string{`NULL`, `""`, `"NULL"`, `"a|b"`}; !slices.Equal(got, want) {
		t.Errorf("values are printed as %q", got)
	}
}
