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
	// maxRefused bounds the lines that are left out, whose numbers are kept in memory; maxListed of them are reported.
	maxRefused = 1 << 20
	maxListed  = 20
	// maxFooter is how many records at the end can be totals and notes.
	maxFooter = 20
)

// framed is the table in a grid. Its first pass decides for each record whether it is a row.
type framed struct {
	grid     grid
	header   *record // nil: there are no names
	first    int64   // where the first row is, without a header
	names    []string
	typed    []bool // of each column
	sampled  int    // rows in the sample
	suspects string // Options.SuspectLines

	surveyed bool
	refused  map[int64]bool
	lines    Lines
	// short counts the rows that lack values at their end; firstShort is where the first is.
	short, firstShort int64
}

func (f *framed) columns() ([]string, []row.OID, bool) { return f.names, nil, f.header != nil }
func (f *framed) place() string                        { return f.grid.place() }

func (f *framed) describe(t *Table) {
	f.grid.describe(t)
	if t.Lines = f.lines; f.header == nil {
		t.Details = append(t.Details, "no names in the file")
	} else if f.header.at > 1 {
		t.Details = append(t.Details, fmt.Sprintf("names in %s %d", f.place(), f.header.at))
	}
	if f.short > 0 {
		t.Details = append(t.Details, fmt.Sprintf("values missing at the end of a line are NULL (%d such, first line %d)", f.short, f.firstShort))
	}
}

// above reports whether a record precedes the rows.
func (f *framed) above(r *record) bool {
	return r.at < f.first || f.header != nil && r.at <= f.header.at
}

// empty reports whether a record has nothing to import.
func (f *framed) empty(r *record) bool {
	if f.suspects == "keep" && len(r.cells) == len(f.names) && !f.above(r) || len(f.names) == 1 && r.cells[0].is != missing && r.cells[0].text == "" {
		return false
	}
	return r.used() == 0
}

func (f *framed) each(ctx context.Context, do func(int64, []cell) error) error {
	take := func(r *record) error {
		if f.above(r) || f.empty(r) || f.refused[r.at] {
			return nil
		}
		return do(r.at, r.cells)
	}
	var s *survey
	if !f.surveyed {
		f.surveyed, f.refused = true, map[int64]bool{}
		s = &survey{framed: f, do: do, next: 1, totals: newTotals(f.typed)}
		take = s.take
	}
	seen := 0
	err := f.grid.scan(func(r *record) error {
		if seen++; seen%1024 == 0 && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return take(r)
	})
	if err != nil || s == nil {
		return err
	}
	return s.finish()
}

// verdict says why a record may not be a row. The zero verdict is a row's.
type verdict struct {
	reason string
	sure   bool
	// atEnd limits it to a record that no row follows.
	atEnd bool
}

// held is a record whose verdict depends on what follows.
type held struct {
	*record
	verdict
}

// survey is the first pass.
type survey struct {
	*framed
	do     func(int64, []cell) error
	totals *totals
	next   int64 // the line after the last record
	rows   int64
	// apart is set from an empty line to the next row, and closed after a code fence below the rows.
	apart, closed bool
	footer        []held
	// top is a first row that is labelled as a total.
	top *record
	// shortWidth is that of the last row if it was short.
	shortWidth int
	cut        error
}

func (s *survey) take(r *record) error {
	if r.at > s.next {
		s.lines.Empty, s.apart = s.lines.Empty+r.at-s.next, true
	}
	s.next = r.at + r.lines
	reason := markup(r)
	switch {
	case s.empty(r):
		s.lines.Empty, s.apart = s.lines.Empty+r.lines, true
		return nil
	case s.header != nil && r.at == s.header.at:
		s.lines.Header, s.apart = r.lines, false
		return nil
	case s.above(r) && reason == "":
		return s.refuse(r, "a title")
	case s.above(r):
		return s.refuse(r, reason)
	case s.suspects == "keep":
		return s.accept(r)
	case reason != "":
		s.closed = s.closed || isFence(r.text(0))
		return s.refuse(r, reason)
	case s.rows == 0 && s.top == nil && s.totals.exactLabel(r):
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
	if s.cut != nil && s.short <= 2 && s.suspects != "keep" { // among many short lines it is the file's habit
		return s.cut
	}
	slices.SortFunc(s.lines.LeftOut, func(a, b LeftOut) int { return int(a.Line - b.Line) })
	return nil
}

func (s *survey) settle(r *record, v verdict) error {
	if !v.sure && s.suspects != "skip" {
		return invalid("Use suspect-lines skip to leave such lines out, or suspect-lines keep to import them.",
			"%s %d can be a row or %s: %s", s.place(), r.at, v.reason, shownRecord(r))
	}
	return s.refuse(r, v.reason)
}

func (s *survey) refuse(r *record, reason string) error {
	if s.lines.Refused += r.lines; !s.above(r) {
		s.refused[r.at] = true
	}
	if len(s.refused) > maxRefused {
		return invalid("Remove them, or use suspect-lines keep.", "more than %d %ss are not rows of the table", maxRefused, s.place())
	}
	if len(s.lines.LeftOut) < maxListed {
		s.lines.LeftOut = append(s.lines.LeftOut, LeftOut{r.at, reason, shownRecord(r)})
	}
	return nil
}

func (s *survey) accept(r *record) error {
	const keep = "If the missing values are NULL, use suspect-lines keep."
	width, before := len(s.names), s.shortWidth
	if used := r.used(); used > width {
		return invalid("A separator within a value needs quotes around the value.", "%s %d has %d values, and there are %d columns", s.place(), r.at, used, width)
	}
	if s.shortWidth = 0; !s.grid.ragged() && len(r.cells) < width && (s.header == nil || len(r.cells) < s.header.used()) {
		if s.short, s.shortWidth = s.short+1, len(r.cells); s.short == 1 {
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

// markup reports what a record is if it belongs to no table, wherever it is.
func markup(r *record) string {
	first := r.text(0)
	switch {
	case isFence(first) && r.used() == 1:
		return "a code fence"
	case r.at == 1 && strings.HasPrefix(first, "sep=") && len(first) <= 5 && r.used() == 1:
		return "the separator's declaration"
	case first != "" && !strings.ContainsAny(first[:1], "-=:+"), r.values() == 0, len(r.cells) > 1 && r.values() == 1, !slices.ContainsFunc(r.cells, func(c cell) bool { return len(c.text) > 2 }):
		return ""
	case !slices.ContainsFunc(r.cells, func(c cell) bool { return !c.blank() && !rule.MatchString(c.text) }):
		return "a rule"
	}
	return ""
}

// isComment reports whether a record is a comment and cannot be a row of that width.
func isComment(r *record, width int) bool {
	first := r.text(0)
	return width > 1 && (len(r.cells) == 1 && strings.HasPrefix(first, "#") || r.values() != width && (strings.HasPrefix(first, "# ") || strings.HasPrefix(first, "// ")))
}

// judge decides whether a record below the header is a row.
func (s *survey) judge(r *record) verdict {
	width, values := len(s.names), r.values()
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
	fitting, misfits := s.fit(r)
	if s.rows == 0 && s.header != nil && fitting == 0 && misfits > 0 {
		if !slices.ContainsFunc(r.cells, func(c cell) bool { return !c.blank() && !unit.MatchString(strings.TrimSpace(c.text)) }) {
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
	case values == 1 && first != "" && (s.apart || misfits > 0 || len(r.cells) == 1 && !s.grid.ragged() && s.short == 0):
		return verdict{reason: "a note", sure: misfits > 0 && (s.apart || strings.Contains(first, " ")), atEnd: misfits == 0 || len(r.cells) > 1}
	}
	return verdict{}
}

// fit counts a record's values in typed columns: those that look typed, up to the first, and the others.
func (s *survey) fit(r *record) (fitting, misfits int) {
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
	if s.header == nil || s.header.values() == 1 && !slices.Contains(s.typed, true) {
		return false
	}
	for i := range max(len(r.cells), len(s.names)) {
		if strings.TrimPrefix(r.text(i), "\ufeff") != s.header.text(i) {
			return false
		}
	}
	return true
}

func shownRecord(r *record) string {
	texts := make([]string, r.used())
	for i := range texts {
		texts[i] = excerpt(r.text(i))
	}
	return excerpt(strings.Join(texts, ", "))
}
