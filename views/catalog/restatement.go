package catalog

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// Restatement changes the stored events of a stream, with the record that defines its next version. The events keep their places in the log,
// and the topic keeps its records. Each member and each replay computes the result from the Restatement, so it has all that the result
// depends on. It either removes events or gives columns new values.
type Restatement struct {
	// Token finds the rows that the defining session has computed in advance.
	Token uint64 `json:"token"`
	// Remove is the condition of the events to remove, as SQL text over the earlier columns.
	Remove string `json:"remove,omitempty"`
	// Convert has the SQL text of each converted column's new value, over the earlier columns.
	Convert map[int]string `json:"convert,omitempty"`
	// Reread are the columns that are decoded again from the records at or after the offsets Starts, by the new definition. With Produced,
	// the events that SQL has written stay as they are.
	Reread   []int   `json:"reread,omitempty"`
	Starts   []int64 `json:"starts,omitempty"`
	Produced bool    `json:"produced,omitempty"`
	// Generate are the generated columns that are computed again.
	Generate []int `json:"generate,omitempty"`
	// TimeZone, Dates and Now are the settings and the clock of the defining session, for Remove and Convert.
	TimeZone string        `json:"time_zone,omitempty"`
	Dates    row.DateOrder `json:"dates,omitempty"`
	Now      time.Time     `json:"now,omitzero"`

	// Before and After are the stream's definitions around the record, and Enums resolves the names in the texts. A Catalog sets them.
	Before, After *Relation `json:"-"`
	Enums         Enums     `json:"-"`
}

// AllEvents is the Restatement.Remove of TRUNCATE.
const AllEvents = "true"

// Columns returns the columns that may get new values, in ascending order.
func (r *Restatement) Columns() []int {
	columns := slices.Concat(r.Reread, r.Generate)
	for column := range r.Convert {
		columns = append(columns, column)
	}
	slices.Sort(columns)
	return slices.Compact(columns)
}

// noteRestatement completes the Restatement of a record that has turned the snapshot old into s, and dates it.
func (c *Catalog) noteRestatement(old, s *Snapshot, r *Record, at log.Position) {
	x := r.Restatement
	if x == nil {
		return
	}
	x.Before, x.After, x.Enums = old.byID.at(r.ID), s.byID.at(r.ID), s.Enums()
	x.After.RestatedAt, c.mu.history.reshaped[r.ID] = at, at
	// The records keep values that the stream does not show.
	if x.After.NarrowedAt.IsZero() && (x.Remove != "" || slices.ContainsFunc(x.After.Columns, func(c Column) bool { return c.Converted })) {
		x.After.NarrowedAt = at
	}
}

// AppendDroppedNames appends the names of the columns that r has dropped since an earlier definition.
func (r *Relation) AppendDroppedNames(names []string, earlier *Relation) []string {
	for i := range min(len(r.Columns), len(earlier.Columns)) {
		if was := &earlier.Columns[i]; r.Columns[i].Dropped && !was.Dropped {
			names = slices.Concat(names, []string{was.Name}, was.Former)
		}
	}
	return names
}
