package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/bench"
)

func TestPagesHaveTheFiguresOfTheReports(t *testing.T) {
	filled, err := fillPages("../..")
	if err != nil {
		t.Fatal(err)
	}
	var all string
	for path, want := range filled {
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s differs from the reports (%v): run go run ./cmd/figures", path, err)
		}
		all += want
	}
	for name := range blocks {
		if n := strings.Count(all, "<!-- figures: "+name+" -->"); n != 1 {
			t.Errorf("block %s appears %d times", name, n)
		}
	}
}

// fakeProgram writes a script that answers as miracledb does and counts its runs. The benchmark "wrong" fails its checks.
func fakeProgram(t *testing.T, release string) (program string, runs func() int) {
	program = filepath.Join(t.TempDir(), "miracledb")
	script := fmt.Sprintf(`#!/bin/sh
if [ "$1" = --version ]; then echo "miracledb version %s"; exit; fi
echo >> "$0.runs"
echo '{"seconds": 2}'
[ "$2" != wrong ]
`, release)
	if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return program, func() int {
		lines, _ := os.ReadFile(program + ".runs")
		return len(lines)
	}
}

func TestSuiteContinuesWithinOneRelease(t *testing.T) {
	root := t.TempDir()
	first, second := run{"first", "a", 3}, run{"second", "b", 1}
	old, oldRuns := fakeProgram(t, "1")
	if err := measure(root, old, []run{{"second", "wrong", 1}, first}, io.Discard); err == nil {
		t.Error("a failed check is no error")
	}
	if _, err := readReports(root, []run{first, second}); err == nil {
		t.Error("a run that has failed has a report")
	}
	if err := measure(root, old, []run{first, second}, io.Discard); err != nil || oldRuns() != 5 {
		t.Fatalf("%d runs, want 1 failed and 4 others: %v", oldRuns(), err)
	}
	next, nextRuns := fakeProgram(t, "2")
	if err := measure(root, next, []run{second}, io.Discard); err != nil {
		t.Fatal(err)
	}
	published := t.TempDir()
	err := copyReports(root, published, []run{first, second})
	if copied, _ := os.ReadDir(published); err == nil || len(copied) > 0 {
		t.Errorf("%d reports of two releases were accepted together: %v", len(copied), err)
	}
	if err := measure(root, next, []run{first, second}, io.Discard); err != nil || nextRuns() != 4 {
		t.Fatalf("%d runs of the next release, want 4: %v", nextRuns(), err)
	}
	if err := copyReports(root, published, []run{first, second}); err != nil {
		t.Fatal(err)
	}
	if all, err := readReports(published, []run{first, second}); err != nil || len(all["first"].Results) != 3 {
		t.Errorf("%+v, %v", all, err)
	}
}

func TestComparisonMarksWhereThePeerIsBetter(t *testing.T) {
	var results []bench.Result
	for _, own := range []float64{30, 10, 20} {
		c := bench.Case{Name: "c", Figures: bench.Figures{QPS: own, Seconds: own}, Peer: &bench.Figures{QPS: 10, Seconds: 10}}
		results = append(results, bench.Result{Cases: []bench.Case{c}})
	}
	all := reports{"r": {Arguments: "x --y", Results: results}}
	table := comparison{peer: "other", rows: []compared{{"rate", "r", "c", rate}, {"time", "r", "c", seconds}}}
	got, err := fill("a\n<!-- figures: t -->\nstale\n<!-- end of figures -->\nb\n", map[string]block{"t": table}, all)
	want := "a\n<!-- figures: t -->\n\n|  | MiracleDB | other | ratio |\n|---|--:|--:|--:|\n| rate | 20 | 10 | 2.0 (1.0–3.0) |\n" +
		"| time | 20 | 10 | **2.0 (1.0–3.0)** |\n\nFrom `miracledb bench x --y`.\n<!-- end of figures -->\nb\n"
	if err != nil || got != want {
		t.Errorf("got %v\n%s\nwant\n%s", err, got, want)
	}
	for _, missing := range []compared{{"", "r", "renamed", rate}, {"", "r", "c", p99}} {
		if cells, err := missing.cells(all); err == nil {
			t.Errorf("a figure that was not measured gives %q", cells)
		}
	}
}

func TestFormatNumber(t *testing.T) {
	for number, want := range map[float64]string{
		0.00503: "0.0050", 0.1: "0.10", 0.996: "1.0", 9.96: "10", 57.4: "57", 99.7: "100", 772.5: "772", 999.7: "1,000", 4001839: "4,000,000",
	} {
		if got := formatNumber(number); got != want {
			t.Errorf("%v is printed as %s, want %s", number, got, want)
		}
	}
}
