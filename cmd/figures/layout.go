package main

import (
	"cmp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/server/bench"
)

// A comparison is a table in which each row has one quantity of MiracleDB, the peer's, and their ratio.
type comparison struct {
	peer string
	rows []compared
	// withoutCommands leaves out the command lines, for a page that links to them.
	withoutCommands bool
}

type compared struct {
	label, run, name string
	quantity         quantity
}

func (t comparison) render(all reports) (string, error) {
	rows := [][]string{{"", "MiracleDB", t.peer, "ratio"}}
	var runs []string
	for _, r := range t.rows {
		cells, err := r.cells(all)
		if err != nil {
			return "", err
		}
		rows, runs = append(rows, cells), append(runs, r.run)
	}
	if t.withoutCommands {
		return formatTable(rows), nil
	}
	return formatTable(rows) + formatCommands(all, runs), nil
}

// cells marks a ratio in bold where MiracleDB is worse than the peer.
func (r compared) cells(all reports) ([]string, error) {
	var samples []sample
	for _, figure := range []func(bench.Case) float64{r.quantity.own, r.quantity.peer, r.quantity.ratio} {
		s, err := all.sample(r.run, r.name, figure)
		if err != nil {
			return nil, err
		}
		samples = append(samples, s)
	}
	own, peer, ratios := samples[0], samples[1], samples[2]
	ratio := ratios.withRange()
	if isMore := ratios.median() > 1; isMore != r.quantity.isRate && formatNumber(ratios.median()) != "1.0" {
		ratio = "**" + ratio + "**"
	}
	return []string{r.label, formatNumber(own.median()), formatNumber(peer.median()), ratio}, nil
}

// A grid is a table whose rows are cases and whose columns are figures. A cell's run is its column's, or else its row's.
type grid struct {
	heading string
	columns []column
	rows    []gridRow
}

type column struct {
	heading, run string
	// pattern makes the name of the cell's case from the row's name, which replaces %s in it.
	pattern string
	// figures are printed side by side in each cell.
	figures []func(bench.Case) float64
}

type gridRow struct{ label, run, name string }

// shows returns a column with some figures of each row's own case.
func shows(heading string, figures ...func(bench.Case) float64) column {
	return column{heading: heading, pattern: "%s", figures: figures}
}

func (c column) inRun(run string) column {
	c.run = run
	return c
}

func (c column) ofCase(pattern string) column {
	c.pattern = pattern
	return c
}

func (t grid) render(all reports) (string, error) {
	rows := [][]string{{t.heading}}
	for _, c := range t.columns {
		rows[0] = append(rows[0], c.heading)
	}
	var runs []string
	for _, r := range t.rows {
		cells := []string{r.label}
		for _, c := range t.columns {
			run := cmp.Or(c.run, r.run)
			text, err := c.cell(all, run, r.name)
			if err != nil {
				return "", err
			}
			cells, runs = append(cells, text), append(runs, run)
		}
		rows = append(rows, cells)
	}
	return formatTable(rows) + formatCommands(all, runs), nil
}

func (c column) cell(all reports, run, name string) (string, error) {
	var texts []string
	for _, figure := range c.figures {
		s, err := all.sample(run, strings.Replace(c.pattern, "%s", name, 1), figure)
		if err != nil {
			return "", err
		}
		texts = append(texts, s.withRange())
	}
	return strings.Join(texts, " / "), nil
}

// A list is a table of single figures that have no peer.
type list []listed

type listed struct {
	label, run, name string
	figure           func(bench.Case) float64
}

func (t list) render(all reports) (string, error) {
	rows := [][]string{{"", "measured"}}
	var runs []string
	for _, r := range t {
		s, err := all.sample(r.run, r.name, r.figure)
		if err != nil {
			return "", err
		}
		rows, runs = append(rows, []string{r.label, s.withRange()}), append(runs, r.run)
	}
	return formatTable(rows) + formatCommands(all, runs), nil
}

// release is the sentence that names what was measured.
type release struct{}

func (release) render(all reports) (string, error) {
	return "All figures are of release " + all[suite[0].name].Release + ".\n", nil
}

// formatTable prints rows of which the first has the headings. It begins and ends with an empty line, as Markdown requires beside a comment.
func formatTable(rows [][]string) string {
	var b strings.Builder
	for i, cells := range rows {
		b.WriteString("| " + strings.Join(cells, " | ") + " |\n")
		if i == 0 {
			b.WriteString("|---" + strings.Repeat("|--:", len(cells)-1) + "|\n")
		}
	}
	return "\n" + b.String() + "\n"
}

// formatCommands prints the command line of each run once.
func formatCommands(all reports, runs []string) string {
	var commands []string
	for _, run := range runs {
		if command := "`miracledb bench " + all[run].Arguments + "`"; !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	return "From " + strings.Join(commands, ",\n") + ".\n"
}
