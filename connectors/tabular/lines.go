package tabular

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

const (
	// maxRefused bounds the number of lines that are left out, because their numbers are kept in memory. The first
	// maxListed of them are reported.
	maxRefused = 1 << 20
	maxListed  = 20
	// maxFooter is how many records at the end of a table can be held back as possible totals and notes.
	maxFooter = 20
)

// framed is the table that was found in a grid. The first pass over it decides for each record whether it is a row, and
// later passes reuse the decisions.
type framed struct {
	grid     grid
	header   *record // nil: there are no names
	first    int64   // the line of the first row, if there is no header
	names    []string
	typed    []bool // whether each column is typed in the sample
	sampled  int    // rows in the sample
	suspects string // Options.SuspectLines

	surveyed bool
	refused  map[int64]bool
	lines    Lines
	// short counts the rows that lack trailing values, and firstShort is the line of the first such row.
	short, firstShort int64
}

func (f *framed) columns() ([]string, []row.OID, bool) { return f.names, nil, f.header != nil }
func (f *framed) place() string                        { return f.grid.place() }

func (f *framed) describe(t *Table) {
	f.grid.describe(t)
	t.Lines = f.lines
	if f.header == nil {
		t.Details = append(t.Details, "no names in the file")
	} else if f.header.at > 1 {
		t.Details = append(t.Details, fmt.Sprintf("names in %s %d", f.place(), f.header.at))
	}
	if f.short > 0 {
		t.Details = append(t.Details, fmt.Sprintf("values missing at the end of a line are NULL (%d such, first line %d)", f.short, f.firstShort))
	}
}

// isAbove reports whether a record precedes the table's rows: it is the header or comes before it.
func (f *framed) isAbove(r *record) bool {
	return r.at < f.first || f.header != nil && r.at <= f.header.at
}

// isEmpty reports whether a record has nothing to import.
func (f *framed) isEmpty(r *record) bool {
	if f.suspects == "keep" && len(r.cells) == len(f.names) && !f.isAbove(r) || len(f.names) == 1 && r.cells[0].is != missing && r.cells[0].text == "" {
		return false
	}
	return r.usedWidth() == 0
}

func (f *framed) forEach(ctx context.Context, do func(int64, []cell) error) error {
	take := func(r *record) error {
		if f.isAbove(r) || f.isEmpty(r) || f.refused[r.at] {
			return nil
		}
		return do(r.at, r.cells)
	}
	var s *survey
	if !f.surveyed {
		f.surveyed = true
		f.refused = map[int64]bool{}
		s = &survey{framed: f, do: do, next: 1, totals: newTotals(f.typed)}
		take = s.take
	}
	seen := 0
	err := f.grid.scan(func(r *record) error {
		seen++
		if seen%1024 == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return take(r)
	})
	if err != nil || s == nil {
		return err
	}
	return s.finish()
}

// verdict says why a record may not be a row. The zero verdict means that it is a row.
type verdict struct {
	reason string
	// sure is set if the record can be left out without asking the user.
	sure bool
	// atEnd is set if the verdict holds only when no row comes after the record.
	atEnd bool
}

// held is a record whose verdict depends on whether a row comes after it.
type held struct {
	*record
	verdict
}

// survey is the state of the first pass over a framed table.
type survey struct {
	*framed
	do     func(int64, []cell) error
	totals *totals
	next   int64 // the line after the last record
	rows   int64
	// apart is set from an empty line until the next row. closed is set after a code fence below the header.
	apart, closed bool
	footer        []held
	// top is a first row that is labelled as a total. It is held back until the sums of all other rows are known.
	top *record
	// shortWidth is the number of cells of the previous row if that row lacked trailing values, and otherwise 0.
	shortWidth int
	// cut is the error for a short row that looks truncated, or split by a line break. finish decides whether to return
	// it.
	cut error
}

func (s *survey) take(r *record) error {
	if r.at > s.next {
		s.lines.Empty = s.lines.Empty + r.at - s.next
		s.apart = true
	}
	s.next = r.at + r.lines
	reason := classifyMarkup(r)
	switch {
	case s.isEmpty(r):
		s.lines.Empty = s.lines.Empty + r.lines
		s.apart = true
		return nil
	case s.header != nil && r.at == s.header.at:
		s.lines.Header = r.lines
		s.apart = false
		return nil
	case s.isAbove(r) && reason == "":
		return s.refuse(r, "a title")
	case s.isAbove(r):
		return s.refuse(r, reason)
	case s.suspects == "keep":
		return s.accept(r)
	case reason != "":
		s.closed = s.closed || isFence(r.text(0))
		return s.refuse(r, reason)
	case s.rows == 0 && s.top == nil && s.totals.hasExactLabel(r):
		s.top = r.clone()
		return nil
	}
	v := s.judge(r)
	if v.atEnd {
		s.footer = append(s.footer, held{r.clone(), v})
		return s.release(len(s.footer) - maxFooter)
	}
	if v.reason != "" {
		return s.settle(r, v)
	}
	if err := s.release(len(s.footer)); err != nil {
		return err
	}
	s.apart = false
	return s.accept(r)
}

// release accepts the first n held records as rows.
func (s *survey) release(n int) error {
	for ; n > 0; n-- {
		if err := s.accept(s.footer[0].record); err != nil {
			return err
		}
		s.footer = s.footer[1:]
	}
	return nil
}

func (s *survey) finish() error {
	if s.top != nil {
		if all, _ := s.totals.all.match(s.top, s.typed); all {
			s.footer = append(s.footer, held{s.top, verdict{reason: "a total", sure: true}})
		} else if err := s.accept(s.top); err != nil {
			return err
		}
	}
	for _, h := range s.footer {
		if err := s.settle(h.record, h.verdict); err != nil {
			return err
		}
	}
	// If many lines are short, the file simply omits trailing values.
	if s.cut != nil && s.short <= 2 && s.suspects != "keep" {
		return s.cut
	}
	slices.SortFunc(s.lines.LeftOut, func(a, b LeftOut) int { return int(a.Line - b.Line) })
	return nil
}

func (s *survey) settle(r *record, v verdict) error {
	if !v.sure && s.suspects != "skip" {
		return invalid("Use suspect-lines skip to leave such lines out, or suspect-lines keep to import them.",
			"%s %d can be a row or %s: %s", s.place(), r.at, v.reason, formatRecord(r))
	}
	return s.refuse(r, v.reason)
}

func (s *survey) refuse(r *record, reason string) error {
	s.lines.Refused += r.lines
	if !s.isAbove(r) {
		s.refused[r.at] = true
	}
	if len(s.refused) > maxRefused {
		return invalid("Remove them, or use suspect-lines keep.", "more than %d %ss are not rows of the table", maxRefused, s.place())
	}
	if len(s.lines.LeftOut) < maxListed {
		s.lines.LeftOut = append(s.lines.LeftOut, LeftOut{r.at, reason, formatRecord(r)})
	}
	return nil
}

func (s *survey) accept(r *record) error {
	const keep = "If the missing values are NULL, use suspect-lines keep."
	width, before := len(s.names), s.shortWidth
	if used := r.usedWidth(); used > width {
		return invalid("A separator within a value needs quotes around the value.", "%s %d has %d values, and there are %d columns", s.place(), r.at, used, width)
	}
	s.shortWidth = 0
	if !s.grid.isRagged() && len(r.cells) < width && (s.header == nil || len(r.cells) < s.header.usedWidth()) {
		s.short = s.short + 1
		s.shortWidth = len(r.cells)
		if s.short == 1 {
			s.firstShort = r.at
		}
		if before+len(r.cells) == width+1 {
			s.cut = invalid("A line break within a value needs quotes around the value. "+keep, "line %d seems to continue the line before it", r.at)
		} else if !r.ended && s.short == 1 {
			s.cut = invalid("The file may be truncated. "+keep, "the file ends within line %d, after %d of %d values", r.at, len(r.cells), width)
		}
	}
	s.rows++
	s.lines.Imported += r.lines
	s.totals.add(r)
	return s.do(r.at, r.cells)
}

var (
	unit = regexp.MustCompile(`(?i)^(\(.+\)|\[.+\]|(in )?([%‰$€£¥#-]|°[cf]?|eur|usd|gbp|chf|pcs|units?|count|[kmcµunhgt]?(g|m|l|s|wh?|v|a|pa|hz|b|j|n|mol)[23²³]?|` +
		`t|h|k|min|sec|days?|years?|hours?|lbs?|oz|ft|in|mi|mph|ppm|bar|deg|db|rpm|utc|[ymd]{2,4}[-./][ymd]{2}[-./][ymd]{2,4})(/[a-z]{1,3}[23²³]?)?)$`)
	note = regexp.MustCompile(`(?i)^([*©]|(sources?|notes?|quelle|stand)\s*:|(generated|exported|created|printed|downloaded)( on| at| by| from|:)|page \d|end of |` +
		`\(?\d+ (rows?|records?)\b)`)
	rule = regexp.MustCompile(`^[-=:+| ]*(--|==)[-=:+| ]*$`)
)

// classifyMarkup returns a description of a record that is markup and never a row, such as a code fence or a horizontal
// rule. It returns "" for any other record.
func classifyMarkup(r *record) string {
	first := r.text(0)
	switch {
	case isFence(first) && r.usedWidth() == 1:
		return "a code fence"
	case r.at == 1 && strings.HasPrefix(first, "sep=") && len(first) <= 5 && r.usedWidth() == 1:
		return "the separator's declaration"
	case first != "" && !strings.ContainsAny(first[:1], "-=:+"), r.countValues() == 0, len(r.cells) > 1 && r.countValues() == 1, !slices.ContainsFunc(r.cells, func(c cell) bool { return len(c.text) > 2 }):
		return ""
	case !slices.ContainsFunc(r.cells, func(c cell) bool { return !c.isBlank() && !rule.MatchString(c.text) }):
		return "a rule"
	}
	return ""
}

// isComment reports whether a record is a comment and cannot be a row of that width.
func isComment(r *record, width int) bool {
	first := r.text(0)
	return width > 1 && (len(r.cells) == 1 && strings.HasPrefix(first, "#") || r.countValues() != width && (strings.HasPrefix(first, "# ") || strings.HasPrefix(first, "// ")))
}

// judge decides whether a record below the header is a row.
func (s *survey) judge(r *record) verdict {
	width, values := len(s.names), r.countValues()
	switch {
	case isComment(r, width):
		return verdict{reason: "a comment", sure: len(r.cells) != width || s.typed[0]}
	case s.closed:
		return verdict{reason: "text after the code fence", sure: len(r.cells) != width}
	case s.repeatsHeader(r):
		return verdict{reason: "the names again", sure: true}
	}
	if v := s.totals.judge(r); v.reason != "" {
		return v
	}
	fitting, misfits := s.countFits(r)
	if s.rows == 0 && s.header != nil && fitting == 0 && misfits > 0 {
		if !slices.ContainsFunc(r.cells, func(c cell) bool { return !c.isBlank() && !unit.MatchString(strings.TrimSpace(c.text)) }) {
			return verdict{reason: "units", sure: true}
		} else if misfits == values && width > 1 {
			return verdict{reason: "units"}
		}
	}
	switch first := r.text(0); {
	case width == 1:
	case values < width && note.MatchString(first):
		return verdict{reason: "a note", sure: s.apart || s.typed[0] || len(r.cells) < width, atEnd: len(r.cells) == width}
	case fitting > 0:
	case misfits > 1:
		return verdict{reason: "a further header"}
	case values == 1 && first != "" && (s.apart || misfits > 0 || len(r.cells) == 1 && !s.grid.isRagged() && s.short == 0):
		return verdict{reason: "a note", sure: misfits > 0 && (s.apart || strings.Contains(first, " ")), atEnd: misfits == 0 || len(r.cells) > 1}
	}
	return verdict{}
}

// countFits examines a record's values in the typed columns, from the left. fitting is 1 if it finds a value that looks
// typed, where it stops, and otherwise 0. misfits counts the values before that which do not look typed.
func (s *survey) countFits(r *record) (fitting, misfits int) {
	for i, typed := range s.typed {
		if v := r.text(i); typed && !isNothing(v) {
			if v[0] >= '0' && v[0] <= '9' && s.rows > 0 || looksTyped(v) {
				return 1, misfits
			}
			misfits++
		}
	}
	return 0, misfits
}

func (s *survey) repeatsHeader(r *record) bool {
	if s.header == nil || s.header.countValues() == 1 && !slices.Contains(s.typed, true) {
		return false
	}
	for i := range max(len(r.cells), len(s.names)) {
		if strings.TrimPrefix(r.text(i), "\ufeff") != s.header.text(i) {
			return false
		}
	}
	return true
}

func formatRecord(r *record) string {
	texts := make([]string, r.usedWidth())
	for i := range texts {
		texts[i] = excerpt(r.text(i))
	}
	return excerpt(strings.Join(texts, ", "))
}
