package dist

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// RefusePaused fails if some relations are computed from a view whose exchange the writer of an earlier release has paused. The stored rows
// of such a view may be of any age. Errors: 55000.
func RefusePaused(v *version.Version, relations ...*catalog.Relation) error {
	for _, view := range v.Catalog.ExchangedSources(relations...) {
		if p, _ := version.ProgressOf(v.Catalog, v.Tables, view); p.Paused { // Reading the view reports damage.
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "an earlier release has paused the merging of materialized view %q", view.Name).
				WithHint("Read it with a plain query, or upgrade a member of its sharded cluster.")
		}
	}
	return nil
}
