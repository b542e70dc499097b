package catalog

import (
	"cmp"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
)

// This file has the parts of a definition that concern time: how long rows are kept, and whether a view emits a window only when it closes.
// A downsampling view, or tier, aggregates its input into time buckets, and may keep them longer than the input keeps its rows. The file
// also compares the definitions of a view, and lists the relations that a view is computed from.

// Timing holds the effective values of the options retention and emit, whose text is in Relation.Options. A definition that an earlier
// release stored has only the text, which has no effect until ALTER ... SET sets it again.
type Timing struct {
	// Retention is how long a stream or an append-only view keeps a row, or a downsampling view keeps a time bucket. 0 means forever.
	Retention time.Duration `json:"retention,omitempty"`
	// Expired is the instant, in Unix microseconds, up to which an earlier Retention has removed rows. They do not come back.
	Expired int64 `json:"expired,omitempty"`
	// Final is emit = 'on_window_close'.
	Final bool `json:"final,omitempty"`
}

// Expires reports whether the relation loses, or has lost, rows by age.
func (t Timing) Expires() bool { return t.Retention > 0 || t.Expired != 0 }

// Horizon is the instant, in Unix microseconds, up to which rows have expired at now. It has a meaning only if Expires.
func (t Timing) Horizon(now time.Time) int64 {
	if t.Retention == 0 {
		return t.Expired
	}
	horizon := now.Add(-t.Retention).UnixMicro()
	if t.Expired != 0 {
		return max(horizon, t.Expired)
	}
	return horizon
}

// IsExpirySuspended reports whether expiration is suspended at the time now. It is suspended for one Retention after since, the time at which a
// server resumed after a restore to the past, or at which its clock jumped: see log.History.
func (t Timing) IsExpirySuspended(since, now time.Time) bool {
	return !since.IsZero() && !now.Before(since) && now.Sub(since) < t.Retention
}

// Partial says where a tier (a downsampling view) keeps the partial aggregate behind one of its columns, so that a coarser tier can merge
// it.
type Partial struct {
	// Method names the state: mean, sum, count, min, max, first, last, percentiles, approx_percentile or approx_count_distinct.
	Method string `json:"method"`
	// Columns hold the state. They are hidden columns, or the column itself.
	Columns []int `json:"columns"`
	// Growing is set if no value is ever retracted from the state, because the tiers are built on a stream.
	Growing bool `json:"growing,omitempty"`
}

// Growing reports whether a view has partial aggregates from which no value is ever retracted.
func (r *Relation) Growing() bool {
	return slices.ContainsFunc(r.Columns, func(c Column) bool { return c.Partial != nil && c.Partial.Growing })
}

// EventTime returns the number of the column that the option event_time names, or -1.
func (r *Relation) EventTime() int {
	name := r.Options["event_time"]
	return slices.IndexFunc(r.Columns, func(c Column) bool { return name != "" && c.Name == name })
}

// FindExpiringInput returns a relation that a view reads directly and whose rows expire, or nil.
func (s *Snapshot) FindExpiringInput(view *Relation) *Relation {
	for _, id := range view.DependsOn {
		if in, ok := s.ByID(id); ok && in.Expires() {
			return in
		}
	}
	return nil
}

// SameRows reports whether two definitions of a view are computed in the same way.
func (r *Relation) SameRows(other *Relation) bool {
	respelled := (r.Respelled != 0 || other.Respelled != 0) && cmp.Or(r.Respelled, r.Version) == cmp.Or(other.Respelled, other.Version)
	// Two releases may list the relations of one query in different orders.
	sameInputs := slices.Equal(slices.Sorted(slices.Values(r.DependsOn)), slices.Sorted(slices.Values(other.DependsOn)))
	sameQuery := r.Query == other.Query || respelled
	return sameQuery && sameInputs && r.Final == other.Final && r.DeclaredShardKey() == other.DeclaredShardKey() &&
		r.TimeZone == other.TimeZone && r.DateOrder() == other.DateOrder() &&
		r.Semantics == other.Semantics && r.Generation == other.Generation
}

// Shown are the columns of a view without the hidden columns that hold its partial aggregates.
func (r *Relation) Shown() []Column {
	return slices.DeleteFunc(slices.Clone(r.Columns), func(c Column) bool { return c.Hidden })
}

// WithSources returns a relation, and then all relations that it is computed from, the nearest first.
func (s *Snapshot) WithSources(rel *Relation) []*Relation {
	list := []*Relation{rel}
	for i := 0; i < len(list); i++ {
		for _, id := range list[i].DependsOn {
			if in, ok := s.ByID(id); ok && !slices.Contains(list, in) {
				list = append(list, in)
			}
		}
	}
	return list
}

// WithDependents returns a relation, and then all relations that are computed from it, the nearest first.
func (s *Snapshot) WithDependents(rel *Relation) []*Relation {
	list := []*Relation{rel}
	for i := 0; i < len(list); i++ {
		for _, reader := range s.Dependents(list[i].ID) {
			if !slices.Contains(list, reader) {
				list = append(list, reader)
			}
		}
	}
	return list
}

// DefinedByPast reports whether a view's definition alone makes its rows depend on when they were computed.
func (r *Relation) DefinedByPast() bool {
	return r.Final || r.Temporal || r.KeepsRows || r.AppendOnly && r.Expires()
}

// DateOrderOption is the option that says how a materialized view reads text such as 01/02/03 as a date.
const DateOrderOption = "date_order"

// DateOrders has the value of DateOrderOption for each row.DateOrder.
var DateOrders = []string{row.MonthDayYear: "mdy", row.DayMonthYear: "dmy", row.YearMonthDay: "ymd"}

// DateOrder returns the order that DateOrderOption names, or else the default.
func (r *Relation) DateOrder() row.DateOrder {
	return row.DateOrder(max(slices.Index(DateOrders, r.Options[DateOrderOption]), 0))
}
