package version

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// A fault is a row on which a materialized view's query fails (faults.go). Reading a view that has faults returns a Failure, unless
// on_fault = 'skip' lets the view ignore them. A fault may quote data that the reader has no privilege for, so its row and message are
// hidden unless the reader may read all its sources.

// ReadsAll reports whether a role may read every row and column of a relation. A nil ReadsAll stands for a role that may read nothing.
type ReadsAll func(*catalog.Relation) bool

// Disclosed returns a fault of a view as a role may see it. Unless the role may read the relations that the failing row comes from,
// the row is left out and the message is the name of the condition.
func (f Fault) Disclosed(snap *catalog.Snapshot, view *catalog.Relation, reads ReadsAll) (_ Fault, isDisclosed bool) {
	sources := view.DependsOn
	if f.Relation != 0 {
		sources = []delta.RelationID{f.Relation}
	}
	if reads != nil && readsSources(snap, sources, reads, map[delta.RelationID]bool{}) {
		return f, true
	}
	f.Message, f.Row, f.Relation = cmp.Or(conditionNames[f.State], "error "+f.State), "", 0
	return f, false
}

// readsSources reports whether a role may read all of sources. For a plain view it checks the underlying relations instead, because a fault
// may show rows and columns that the view hides.
func readsSources(snap *catalog.Snapshot, sources []delta.RelationID, reads ReadsAll, seen map[delta.RelationID]bool) bool {
	return !slices.ContainsFunc(sources, func(id delta.RelationID) bool {
		rel, ok := snap.ByID(id)
		if !ok {
			return true
		}
		if seen[id] {
			return false
		}
		seen[id] = true
		if rel.Kind == catalog.View {
			return !readsSources(snap, rel.DependsOn, reads, seen)
		}
		return !reads(rel)
	})
}

// conditionNames name the SQLSTATEs that expressions commonly raise.
var conditionNames = map[string]string{
	"0A000": "feature not supported",
	"21000": "more than one row returned by a subquery",
	"22001": "value too long",
	"22003": "numeric value out of range",
	"22004": "null value not allowed",
	"22007": "invalid date/time format",
	"22008": "date/time field overflow",
	"22011": "substring error",
	"22012": "division by zero",
	"22015": "interval field overflow",
	"2201B": "invalid regular expression",
	"2201E": "invalid argument for logarithm",
	"2201F": "invalid argument for power function",
	"22021": "character not in repertoire",
	"22023": "invalid parameter value",
	"2202E": "array subscript error",
	"22P02": "invalid input syntax",
	"23502": "not-null violation",
	"23505": "duplicate key value violates a unique index",
	"23514": "check violation",
}

// Failure is the error of reading a view that has faults. It shows nothing of the failing row until it is passed through Disclose.
type Failure struct {
	// Origin is the view that has the faults: View itself, or a view that View reads. It has Count faults, of which Fault is the first.
	View, Origin *catalog.Relation
	Fault        Fault
	Count        int64

	catalog *catalog.Snapshot
}

// Failure returns a *Failure if a view cannot be read at this version because of faults, and nil if it can.
func (v *Version) Failure(view *catalog.Relation) error {
	if view.Kind != catalog.MaterializedView {
		return nil
	}
	failing, err := FailingOf(v.View(view.ID).Rows(), view.ID)
	if err != nil {
		return err
	}
	if failing.Origin == 0 { // This node has no fault that concerns the view, but another shard may have one.
		return v.exchangedFailure(view)
	}
	f := &Failure{View: view, catalog: v.Catalog}
	faults := v.View(failing.Origin).Rows()
	first, err := Faults(faults, failing.Origin, 1)
	if err != nil {
		return err
	}
	// In a version of the past, the origin may have been dropped since.
	if f.Origin, _ = v.Catalog.ByID(failing.Origin); f.Origin == nil || len(first) == 0 {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q had an error at position %v", view.Name, v.At)
	}
	f.Fault = first[0]
	if v.Of == nil { // The heap has no row counts for the past.
		f.Count, err = faults.Count(FaultsOf(failing.Origin))
	}
	return cmp.Or[error](err, f)
}

func (f *Failure) Error() string { return f.For(nil).Error() }

// Unwrap returns the error that any role may see.
func (f *Failure) Unwrap() error { return f.For(nil) }

// For returns the error as a role may see it.
func (f *Failure) For(reads ReadsAll) *errs.Error {
	e := errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q has an error: %s", f.View.Name, f.Cause(reads))
	e.Detail = fmt.Sprintf("The error has SQLSTATE %s.", f.Fault.State)
	if f.Count > 1 {
		e.Detail += fmt.Sprintf(" The view has %d faults; miracledb_view_faults lists them.", f.Count)
	}
	if _, isDisclosed := f.Fault.Disclosed(f.catalog, f.Origin, reads); !isDisclosed {
		e.Detail += " The failing row is shown to roles that may read all rows of its relations."
	}
	switch f.Fault.Class {
	case IndexFault:
		return e.WithHint("Correct the data or drop the index. The view then resumes by itself.")
	case WholeFault:
		return e.WithHint("Correct the data or replace the view. It then resumes by itself.")
	}
	// A view that combines final results from several shards cannot be replaced, because of its closed windows.
	if f.Origin.Final && (f.Origin.Staged() || f.Origin.Merged()) {
		return e.WithHint("To set such rows aside, run ALTER MATERIALIZED VIEW %q SET (on_fault = 'skip').", f.Origin.Name)
	}
	return e.WithHint("Correct or delete the row; the view then resumes by itself. For an event of a stream, correct the query with CREATE OR REPLACE. "+
		"To set such rows aside, run ALTER MATERIALIZED VIEW %q SET (on_fault = 'skip').", f.Origin.Name)
}

// Cause describes the first fault in one line, as a role may see it.
func (f *Failure) Cause(reads ReadsAll) string {
	fault, _ := f.Fault.Disclosed(f.catalog, f.Origin, reads)
	text := fault.Message
	if fault.Row != "" {
		text += ", in row " + fault.Row
	}
	if of, ok := f.catalog.ByID(fault.Relation); ok {
		text += fmt.Sprintf(" of %q", of.Name)
	}
	if f.Origin.ID != f.View.ID && f.Origin.PartOf != f.View.ID {
		text += fmt.Sprintf(" (through materialized view %q)", f.Origin.Name)
	}
	return text
}

// Disclose returns a *Failure as a role may see it, and any other error unchanged.
func Disclose(err error, reads ReadsAll) error {
	if f := (*Failure)(nil); errors.As(err, &f) {
		return f.For(reads)
	}
	return err
}
