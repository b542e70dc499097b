package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// readers returns the views that read old, with their stored queries rewritten for its new names. It fails if one cannot be rewritten.
func (a *checker) readers(old, next *catalog.Relation) ([]*catalog.Relation, error) {
	var changed []*catalog.Relation
	for _, v := range a.o.Catalog.Dependents(old.ID) {
		if v.Kind == catalog.Rejected {
			continue
		}
		text, err := a.RenamedQuery(v, old, next)
		if err != nil {
			return nil, err
		}
		if text != v.Query {
			c := copyOf(v)
			c.Query, c.Respelled = text, 0
			changed = append(changed, c)
		}
	}
	return changed, a.stillRead(next, changed)
}

// stillRead checks the changed queries against the catalog as it is to be.
func (a *checker) stillRead(next *catalog.Relation, changed []*catalog.Relation) error {
	if len(changed) == 0 {
		return nil
	}
	later := a.o.Catalog
	for _, r := range append([]*catalog.Relation{next}, changed...) {
		var err error
		record := &catalog.Record{ID: r.ID, Version: a.o.Catalog.Version(r.ID) + 1, Relation: copyOf(r)}
		if later, err = later.With(record); err != nil {
			return err
		}
	}
	for _, v := range changed {
		if err := a.CheckView(v, later); err != nil {
			return errs.SQL(codes.FeatureNotSupported, "cannot rename %s or its columns because %s reads it in a way that cannot be rewritten", parse.QuoteName(next.Name), a.Describe(v)).
				WithDetail("%v", err).WithHint("Drop the view and create it again.")
		}
	}
	return nil
}
