package tidy

import "strings"

// resultMark begins a line of a ```sql block that shows a row of the statements above it. To SQL the line is a comment.
const resultMark = "-->"

// showsRows reports whether b is SQL with results. All SQL blocks of a page with such a block are run.
func showsRows(b block) bool { return b.lang == "sql" && strings.Contains(b.text, "\n"+resultMark) }

// example makes a psql command of a ```sql block, which must print the block's result lines.
func example(b block) command {
	const psql = `PGTZ=UTC psql -h 127.0.0.1 -U miracledb -XqAt -F ' | ' -P null=NULL -v ON_ERROR_STOP=1`
	c := command{line: b.line, text: psql + " <<'END_OF_EXAMPLE'\n" + b.text + "END_OF_EXAMPLE"}
	for line := range strings.Lines(b.text) {
		if shown, ok := strings.CutPrefix(line, resultMark); ok {
			c.want = append(c.want, strings.TrimPrefix(strings.TrimSuffix(shown, "\n"), " "))
		}
	}
	return c
}
