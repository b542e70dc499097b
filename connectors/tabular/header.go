package tabular

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// grid is a text or a sheet: records of which some are the rows of a table.
type grid interface {
	// scan calls do for each record, until it returns an error.
	scan(do func(*record) error) error
	// ragged reports whether records lack their empty cells at the end, so that their lengths mean nothing.
	ragged() bool
	describe(*Table)
	place() string
}

const (
	// sampleRecords and sampleBytes bound the beginning of a file, from which its shape is decided.
	sampleRecords = 200
	sampleBytes   = 8 << 20
	// maxTitles is how many lines may precede names that cannot be told from values.
	maxTitles = 6
)

var errEnough = errors.New("enough records")

// sampleOf returns the first records from a line on that are not blank, also with an error.
func sampleOf(g grid, from int64) (records []*record, err error) {
	size, widest := 0, 0
	err = g.scan(func(r *record) error {
		if r.at < from || r.values() == 0 {
			return nil
		}
		for _, c := range r.cells {
			size += len(c.text)
		}
		if records, widest = append(records, r.clone()), max(widest, r.used()); len(records) == sampleRecords || size > sampleBytes {
			return errEnough
		}
		return nil
	})
	if g.ragged() {
		for _, r := range records {
			r.cells = append(r.cells, make([]cell, widest)...)[:widest]
		}
	}
	if errors.Is(err, errEnough) {
		err = nil
	}
	return records, err
}

// frame finds the table in a grid.
func frame(g grid, o *Options) (*framed, error) {
	records, err := sampleOf(g, int64(o.Header))
	if err != nil {
		return nil, err
	}
	if o.Header > 0 && (len(records) == 0 || records[0].at != int64(o.Header)) {
		return nil, invalid("", "%s %d has no names", g.place(), o.Header)
	}
	records = slices.DeleteFunc(records, func(r *record) bool { return r.at != int64(o.Header) && markup(r) != "" })
	if len(records) == 0 {
		return nil, errNoRows
	}
	first, named := 0, o.Header > 0
	if o.Header == 0 {
		if first, named, err = findHeader(records, g.place(), o); err != nil {
			return nil, err
		}
	}
	f := &framed{grid: g, suspects: o.SuspectLines}
	records = records[first:]
	width, _ := usualWidth(records)
	if named {
		f.header, records, width = records[0], records[1:], len(records[0].cells)
	}
	f.names, f.typed = make([]string, width), typedColumns(records, width)
	f.sampled = len(records)
	if named {
		for i := range f.names {
			f.names[i] = f.header.cells[i].text
		}
	} else {
		f.first = records[0].at
	}
	return f, nil
}

// likeCover reports whether the table is a few lines of text.
func (f *framed) likeCover() bool {
	return f.sampled < maxTitles && f.header != nil && f.header.values() == 1 && !slices.Contains(f.typed, true)
}

// findHeader returns the record with which the table begins, and whether it has names. Records above it are titles. None is passed over
// unless names follow and it does not look like a row.
func findHeader(records []*record, place string, o *Options) (first int, named bool, err error) {
	occupied := occupiedColumns(records)
	first = slices.IndexFunc(records, func(r *record) bool { return filled(r, occupied) && !isComment(r, len(occupied)) })
	// A title or a pair such as "Account;123" fills a narrow table, too. Clear names may follow it.
	for i := max(first, 0); i+1 < len(records) && i < first+maxTitles; i++ {
		if next := records[i+1]; next.at > records[i].at+records[i].lines && records[i].values() < next.values() && filled(next, occupied) &&
			evidenceOf(records[i+1:], o) == clearNames {
			first = i + 1
		} else if evidenceOf(records[i:], o) == clearNames {
			break
		}
	}
	if first < 0 || evidenceOf(records[first:], o) == noNames {
		first = max(0, slices.IndexFunc(records, func(r *record) bool { return !isComment(r, len(occupied)) }))
	}
	at, evidence := records[first].at, evidenceOf(records[first:], o)
	hint := fmt.Sprintf("Use header %d if they are names, or header -1.", at)
	switch evidence {
	case years:
		return 0, false, invalid(hint, "the years in %s %d can be names of columns or values", place, at)
	case mixed:
		return 0, false, invalid(hint, "%s %d can have names of columns or values", place, at)
	}
	typed := typedColumns(records[first+1:], len(occupied))
	for i, r := range records[:first] {
		if isComment(r, len(occupied)) {
			continue
		}
		// Above names that could be values, a line with all its separators is a title only if an empty one follows.
		sparse := len(r.cells) >= len(occupied) && records[first].at == records[first-1].at+records[first-1].lines
		if likeRow := typed[0] && looksTyped(r.text(0)); likeRow || evidence != clearNames && (r.values() > 1 || i >= maxTitles || sparse) {
			return 0, false, invalid(fmt.Sprintf("Use header %d if the names are there, another number, or header -1 if there are none.", at),
				"%s %d can be a title or a part of the table, whose names seem to be in %s %d", place, r.at, place, at)
		}
	}
	return first, evidence != noNames, nil
}

// usualWidth is the most frequent number of cells, and how many records have it.
func usualWidth(records []*record) (width, count int) {
	counts := map[int]int{}
	for _, r := range records {
		counts[len(r.cells)]++
	}
	for w, n := range counts {
		if n > count || n == count && w > width {
			width, count = w, n
		}
	}
	return width, count
}

// occupiedColumns reports which columns have a value. A few records that are wider than most are faults, and add none.
func occupiedColumns(records []*record) []bool {
	split := slices.DeleteFunc(slices.Clone(records), func(r *record) bool { return len(r.cells) < 2 })
	width, _ := usualWidth(split)
	out := make([]bool, max(width, 1))
	for _, r := range records {
		for i := range out {
			out[i] = out[i] || r.text(i) != ""
		}
	}
	return out
}

// filled reports whether a record looks like a part of the table and not like a title: only a first name may be missing, or few.
func filled(r *record, occupied []bool) bool {
	if len(r.cells) < len(occupied) {
		return false
	}
	n, width := r.values(), 0
	for _, yes := range occupied {
		if yes {
			width++
		}
	}
	return n >= width || n == width-1 && r.text(slices.Index(occupied, true)) == "" || n >= 2 && n*10 >= width*6
}

// typedColumns reports which columns have numbers, dates or truth values in most records. Units, totals and notes are the rest.
func typedColumns(records []*record, width int) []bool {
	out := make([]bool, width)
	for i := range out {
		typed, others := 0, 0
		for _, r := range records {
			if v := r.text(i); looksTyped(v) {
				typed++
			} else if !isNothing(v) && (r.values() > 1 || width == 1) {
				others++
			}
		}
		out[i] = typed > 0 && (others == 0 || typed >= 2*others)
	}
	return out
}

// evidence is what a record says about being a header.
type evidence byte

const (
	noNames    evidence = iota
	maybeNames          // texts above texts
	clearNames          // a text above numbers or dates, or the names of the target
	years               // which can be either
	mixed               // a text above numbers, beside a number
)

// evidenceOf judges the first record.
func evidenceOf(records []*record, o *Options) evidence {
	head := records[0]
	below := typedColumns(records[1:], len(head.cells))
	yearly, typed, above, known, leading := 0, 0, 0, 0, false
	for i := range head.cells {
		v := head.text(i)
		if v != "" && o.Into != nil && o.Into.find(v) >= 0 {
			known++
		}
		switch {
		case looksTyped(v):
			if typed++; len(v) == 4 && (v[:2] == "19" || v[:2] == "20") {
				yearly++
			}
		case below[i] && !isNothing(v):
			above++
			leading = leading || typed == 0
		}
	}
	switch {
	case known == head.values(), above > 0 && (typed == yearly || leading):
		return clearNames
	case above > 0:
		return mixed
	case yearly > 1 && yearly == typed && len(records) > 1:
		return years
	case typed == 0:
		return maybeNames
	}
	return noNames
}

// looksTyped reports whether a value is rather a number, date or truth value than a name.
func looksTyped(s string) bool {
	if !strings.ContainsAny(s, "0123456789") {
		return isBoolean(s)
	}
	for _, point := range points {
		if _, ok := number(s, point, true); ok {
			return true
		}
	}
	for _, o := range orders {
		if _, ok := readMoment(s, o, false); ok {
			return true
		}
	}
	return false
}
