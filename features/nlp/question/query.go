package question

import "slices"

// The parser shares these values among readings, so it copies one to change it, and appends with plus.

func plus[T any](list []T, more ...T) []T { return append(slices.Clip(list), more...) }

// field is a column of some rows, or of a table that a path leads to from there.
type field struct {
	path   path
	column *Column
}

func (f field) equal(o field) bool { return f.column == o.column && slices.Equal(f.path, o.path) }

// rows is a set of rows of one table.
type rows struct {
	table *Table
	where []condition
	rank  *rank
	limit string
	// implied is set if no noun names the table, but only a column of it: "which city has the most customers".
	implied bool
	// parent is set for the rows that the subject refers to, or is grouped by.
	parent           bool
	plural, distinct bool
}

// condition is what rows must fulfil. It has one of any, related, measure and column.
type condition struct {
	field
	test
	any     []condition
	related *rows // at the end of path
	measure *measure
	not     bool
	// unnamed is set if no word says which column is meant: "in March", "over 100".
	unnamed bool
}

// test is what a value is compared with.
type test struct {
	// op is a comparison, or: between, like, during, empty. "=" may have several values.
	op     string
	values []string
	spans  []span
	// average compares with the average of the column over its table.
	average bool
}

// settles reports whether the condition leaves a column few values, so that a second one of the kind contradicts it.
func (c condition) settles() bool {
	return c.column != nil && !c.not && (c.op == "=" || c.op == "during" && !c.spans[0].from.IsZero() && !c.spans[0].to.IsZero())
}

// measure is an aggregate over the rows that a path leads to. A count needs no column.
type measure struct {
	op     string
	column *Column
	of     rows
	path   path
}

// rank keeps the first rows by a field or a measure.
type rank struct {
	field
	measure *measure
	desc    bool
}

// term is something that is shown, grouped or sorted by: a column, an aggregate of one, a part of a time, or a set of rows.
type term struct {
	// mention names the column. It is resolved when all sets are known.
	mention *mention
	op      string
	grain   string
	// set is 1 + the index of the set that the term belongs to; 0: none is named.
	set      int
	distinct bool
	// fixed is the column that a hint has chosen.
	fixed *Column
	// counted is the table of a sort key such as "number of orders".
	counted *Table
}

// sorting is a key of the order. Without a term it is the aggregate that is shown, or else the first column.
type sorting struct {
	term *term
	desc bool
	// byTime is set for "newest first", which says nothing about other columns.
	byTime bool
}

// query is what a question asks for.
type query struct {
	sets []rows
	// main is the index of the set that conditions at the end of the question belong to.
	main          int
	shown, groups []term
	order         []sorting
	limit         string
	distinct      bool
	// common is "desc" for "the most common", and "asc" for "the least common".
	common string
}

func (q query) aggregates() bool {
	return slices.ContainsFunc(q.shown, func(t term) bool { return t.op != "" })
}

func (q query) withSet(i int, r rows) query {
	q.sets = slices.Clone(q.sets)
	q.sets[i] = r
	return q
}
