package dist

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// FindPaused returns a view among the sources of some relations whose exchange the writer of an earlier release has paused; nil: there is
// none. The stored rows of such a view may be of any age.
func FindPaused(snap *catalog.Snapshot, tables heap.Reader, relations ...*catalog.Relation) *catalog.Relation {
	for _, view := range snap.ExchangedSources(relations...) {
		if p, _ := version.ProgressOf(snap, tables, view); p.Paused { // Reading the view reports damage.
			return view
		}
	}
	return nil
}

// RefusePaused fails if FindPaused finds a view in a version. Errors: 55000.
func RefusePaused(v *version.Version, relations ...*catalog.Relation) error {
	view := FindPaused(v.Catalog, v.Tables, relations...)
	if view == nil {
		return nil
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "an earlier release has paused the merging of materialized view %q", view.Name).
		WithHint("Read it with a plain query, or upgrade a member of its sharded cluster.")
}
