package duck

import (
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Translated is a plan as DuckDB's SQL. It may be run any number of times, at once too.
type Translated struct {
	// Fragments are the text; between Fragments[i] and Fragments[i+1] stands Scans[i].
	Fragments []string
	Scans     []Scan
	// Relations are what the scans refer to: Query wants one Source for each, in this order.
	Relations []*catalog.Relation
	// Fields are the result's columns.
	Fields []Field
	// Fallible says that a value may end the query, with *Unsupported or with a data error that only the row executor can confirm.
	Fallible bool
	// FailsLate says that this may happen after rows. Otherwise an error that follows rows is PostgreSQL's.
	FailsLate bool

	nodes  []*plan.Scan
	bounds map[*plan.Scan][]Bound
}

// Scan reads columns of Relations[Relation]. In the text they are named c and their index.
type Scan struct {
	Relation int
	Columns  []int

	equal []int // see noteEqualities
}
