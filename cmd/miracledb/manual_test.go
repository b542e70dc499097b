package main

import (
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/server/cli"
	"github.com/miracledb/miracledb/sql/expr"
)

// examplesOf returns the fenced blocks of a page under docs/, which internal/tidy runs.
func examplesOf(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(regexp.MustCompile("(?ms)^```.*?^```").FindAllString(string(text), -1), "\n")
}

// forms returns a function's signatures as the cell of a table.
func forms(d expr.Documentation) string {
	list := make([]string, len(d.Signatures))
	for i, s := range d.Signatures {
		list[i] = "`" + strings.TrimPrefix(s, d.Name) + "`"
	}
	return strings.ReplaceAll(strings.Join(list, "<br>"), "|", `\|`)
}

// listed reports whether the page of functions shows a function. It leaves out those of the system catalogs.
func listed(d expr.Documentation) bool {
	return !strings.HasPrefix(d.Name, "pg_") && !strings.HasPrefix(d.Name, "has_") && !strings.HasPrefix(d.Name, "_")
}

// ownFunctions returns the table of our own functions. It fails for one that lacks a description or an example.
func ownFunctions(t *testing.T) string {
	t.Helper()
	const list = "testdata/functions.txt"
	text, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	own := map[string]expr.Documentation{}
	for _, d := range expr.Documented() {
		if d.Own && !d.Extension && listed(d) {
			own[d.Name] = d
		}
	}
	table := "| function | what it does | forms |\n|---|---|---|\n"
	for _, m := range regexp.MustCompile(`(?m)^(\w+)(\S*) (([^\s#]+)\S*) (.+)$`).FindAllStringSubmatch(string(text), -1) {
		name, arguments, link, page, what := m[1], m[2], m[3], m[4], m[5]
		d, ok := own[name]
		delete(own, name)
		if arguments != "" {
			d = expr.Documentation{Signatures: []string{strings.NewReplacer(",", ", ", "[", " [").Replace(arguments)}}
		} else if !ok {
			t.Errorf("%s describes %s, which does not exist", list, name)
		}
		if !regexp.MustCompile(`\b` + name + `\(`).MatchString(examplesOf(t, page)) {
			t.Errorf("no example in docs/%s calls %s", page, name)
		}
		if d.Feature != "" {
			what += " Feature " + d.Feature + "."
		}
		table += fmt.Sprintf("| [`%s`](../%s) | %s | %s |\n", name, link, what, forms(d))
	}
	for name := range own {
		t.Errorf("function %s needs a line in cmd/miracledb/%s, and an example in the manual", name, list)
	}
	return table
}

// Each option of a relation has a row and an example in its page.
func TestEveryTableOptionIsDocumented(t *testing.T) {
	const page = "reference/table-options.md"
	source, err := os.ReadFile("../../sql/bind/ddl/options.go")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	options := slices.Concat(slices.Collect(maps.Keys(mapping.ColumnOptions)), slices.Collect(maps.Keys(mapping.RelationOptions)))
	literal := regexp.MustCompile(`"(\w+)": +\{kind: option(?:Bool|Text|Count|Interval|Column),.* kinds: \w+\}`).FindAllStringSubmatch(string(source), -1)
	if len(literal) < 10 {
		t.Fatalf("found only %d options in the binder's source", len(literal))
	}
	for _, m := range literal {
		options = append(options, m[1])
	}
	for _, name := range options {
		if !strings.Contains(string(text), "\n| `"+name+"` |") || !strings.Contains(examplesOf(t, page), name) {
			t.Errorf("docs/%s needs a row and an example for the option %s", page, name)
		}
	}
}

func commandsPage() string {
	var b strings.Builder
	b.WriteString("# Commands\n\n`miracledb COMMAND --help` describes a command's flags, and [Configuration](config.md) has those of `serve`. The exit status is 0 on success, 1 on failure and 2 for wrong usage.\n\n" +
		"Commands reach a running server at its default addresses, or at `--pg`, `--brokers` or `--server`, depending on their protocol.\n" +
		"Without the flag, they take the address as `serve` does: from `MIRACLEDB_PG`, `MIRACLEDB_KAFKA` or `MIRACLEDB_HTTP`, or from the file that `MIRACLEDB_CONFIG` names.\n" +
		"They take credentials from `MIRACLEDB_USER`, `MIRACLEDB_PASSWORD` and `MIRACLEDB_TLS_CA`.\n\n| command | what it does | example |\n|---|---|---|\n")
	var list func(*cobra.Command)
	list = func(c *cobra.Command) {
		if c.Hidden {
			return
		}
		if !c.HasSubCommands() {
			example, _, _ := strings.Cut(strings.TrimSpace(c.Example), "\n")
			if example != "" {
				example = "`" + strings.ReplaceAll(example, "|", `\|`) + "`"
			}
			fmt.Fprintf(&b, "| `%s` | %s | %s |\n", strings.TrimPrefix(c.CommandPath(), "miracledb "), cell(c.Short), example)
		}
		for _, child := range c.Commands() {
			list(child)
		}
	}
	list(cli.Root())
	return b.String()
}
