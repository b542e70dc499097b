package ddl

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/views/catalog"
)

// AdviceToDrop returns the hint for a change that is refused because something depends on the changed object. dependent is that
// view, or nil if it is another kind of object.
func AdviceToDrop(snap *catalog.Snapshot, dependent *catalog.Relation) string {
	const general = "Drop the dependent object, and create it again after the change."
	if dependent == nil {
		return general
	}
	if advice := AdviceToCopy(snap, snap.WithDependents(dependent)); advice != "" {
		return advice
	}
	if dependent.Kind != catalog.MaterializedView {
		return general
	}
	return fmt.Sprintf("Drop materialized view %q first, and create it again afterwards.", dependent.Name)
}

// AdviceToDetach is AdviceToDrop for a change of a function or a type, which a materialized view can also stop using.
func AdviceToDetach(snap *catalog.Snapshot, dependent *catalog.Relation) string {
	if dependent == nil || dependent.Kind != catalog.MaterializedView {
		return AdviceToDrop(snap, dependent)
	}
	return "To keep the view, use CREATE OR REPLACE to give it a query without this dependency. Otherwise: " + AdviceToDrop(snap, dependent)
}

// AdviceToCopy names those of the dropped relations that are views whose rows cannot be computed again. It returns "" if there are none.
func AdviceToCopy(snap *catalog.Snapshot, dropped []*catalog.Relation) string {
	expires := func(r *catalog.Relation) bool { return r.Expires() }
	var names []string
	openWindows := ""
	for _, view := range dropped {
		if len(names) > maxReported {
			break
		}
		if view.Kind != catalog.MaterializedView {
			continue
		}
		hasExpiringSource := slices.ContainsFunc(snap.WithSources(view)[1:], expires)
		if view.DefinedByPast() || hasExpiringSource {
			names = append(names, strconv.Quote(view.Name))
		}
		if view.Final && hasExpiringSource {
			openWindows = " A copy lacks the windows that are still open, and their events may have expired."
		}
	}
	if len(names) == 0 {
		return ""
	}
	subject := "Materialized view " + names[0] + " has"
	if len(names) > maxReported {
		names = append(names[:maxReported], "and others")
	}
	if len(names) > 1 {
		subject = "Materialized views " + strings.Join(names, ", ") + " have"
	}
	return subject + " rows that cannot be computed again. Copy them with CREATE TABLE ... AS TABLE before you drop a view." + openWindows
}
