package logictest

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestGenerated")
	seeds     = flag.Uint64("seeds", 0, "the number of seeds of TestGenerated; 0: 3, or 60 with MIRACLEDB_CONFORMANCE")
)

// TestGenerated compares random queries of every shape in all configurations with PostgreSQL, before and after changes.
func TestGenerated(t *testing.T) {
	keepPostgres(t)
	count := *seeds
	if count == 0 {
		if count = 3; os.Getenv("MIRACLEDB_CONFORMANCE") != "" {
			count = 60
		}
	}
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			text := generateScript(seed)
			s, err := parseScript(t, text)
			if err != nil {
				t.Fatal(err)
			}
			if !takeAnswers(t, s) {
				return
			}
			others := slices.DeleteFunc(slices.Clone(configurations), func(c configuration) bool { return c.name == "postgres" || c.name == "replay" })
			inEach(t, s, others, func(t *testing.T, _ string, o outcome) {
				for _, fault := range o.faults {
					t.Error(fault)
				}
				t.Log(o)
			})
			if t.Failed() {
				t.Logf("the lines are those of this script:\n%s", text)
			}
		})
	}
}

// generateScript returns a script without answers: one query of each shape, asked again after each round of changes.
func generateScript(seed uint64) string {
	return generateOver(&generator{Rand: rand.New(rand.NewPCG(seed, 0))}, seed)
}

func generateOver(g *generator, seed uint64) string {
	var b strings.Builder
	step := func(directive string, lines ...string) {
		fmt.Fprintf(&b, "%s\n%s\n----\n\n", directive, strings.Join(lines, "\n"))
	}
	indexes := &generator{Rand: rand.New(rand.NewPCG(seed, 1))}
	definitions := eachColumn(func(c column) string { return c.name + " " + c.typ })
	step("exec", "SET timezone = '"+[]string{"UTC", "UTC", "Europe/Berlin"}[seed%3]+"'", "CREATE TYPE mood AS ENUM ('sad', 'ok', 'glad')",
		"CREATE TABLE a (id int PRIMARY KEY, "+definitions+")", "CREATE TABLE b (id int PRIMARY KEY, "+definitions+")",
		g.query("CREATE INDEX ON b ({k, |}{col})", 0))
	for range 4 * (seed % 3) { // PostgreSQL's answers do not depend on them
		step("exec", indexes.query("CREATE INDEX ON {a|b} ({col} {|DESC}{|, {col}|, {col} DESC, id}) {|||WHERE ok|WHERE k > 1}", 0))
	}
	for i, name := range g.streams() {
		stream, options := "CREATE TABLE "+name+" (id int, "+definitions+")", "append_only"
		if g.sharded { // both by the column of most joins, or one by another
			options += ", partitions = 5, shard_key = '" + []string{"k", "k", "id"}[uint64(i)*(seed+1)%3] + "'"
		}
		step("exec skip=postgres why=(it has no streams)", stream+" WITH ("+options+")")
		step("exec skip=(row, memory, segments, view, replay) why=(they have a stream)", stream)
	}
	step("exec", g.insert(12)...)
	var queries []string
	for _, shape := range shapes {
		queries = append(queries, g.query(shape.template, g.IntN(3))+" /* "+shape.name+" */")
	}
	for range 2 {
		step("exec", slices.Concat(g.change(), g.change())...)
		for _, q := range queries {
			step("query", q)
		}
	}
	return b.String()
}

// takeAnswers makes PostgreSQL's answers the expected ones, and reports whether there is a PostgreSQL. A query with a data error is left
// out, since SQL does not fix the order of evaluation.
func takeAnswers(t *testing.T, s *script) (taken bool) {
	postgres := slices.DeleteFunc(slices.Clone(configurations), func(c configuration) bool { return c.name != "postgres" })
	inEach(t, s, postgres, func(t *testing.T, _ string, o outcome) {
		taken = true
		s.cases[0].steps = slices.DeleteFunc(s.cases[0].steps, func(st *step) bool {
			if st.expected = strings.Join(o.answers[st], "\n"); slices.Contains(st.skip, "postgres") {
				st.expected = "CREATE TABLE"
			}
			failed := strings.Contains(st.expected, "ERROR ")
			if failed && (st.command != "query" || !strings.HasPrefix(st.expected, "ERROR 22")) {
				t.Errorf("line %s: %s\n%s", st.line, st.messages, st.expected)
			}
			return failed
		})
	})
	return taken
}
