package schemachange

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/views/catalog"
)

// SupersedeRejected comes before a table is truncated. It stores the end of the log in the definition of t__rejected, so that
// retry_rejected does not bring back the records that were rejected before. They have no rows, so TRUNCATE writes no tombstones for them.
func (s *Changer) SupersedeRejected(ctx context.Context, table *catalog.Relation, size func(*catalog.Relation) (rows, bytes int64)) error {
	rejected, ok := s.snapshot().RejectedOf(table.ID)
	if !ok {
		return nil
	}
	if _, err := s.db.o.Sequencer.AwaitAllApplied(ctx); err != nil {
		return err
	}
	if _, bytes := size(rejected); bytes == 0 {
		return nil
	}
	next := clone(rejected)
	next.Truncated = s.db.o.Log.End().Sequence
	return s.Redefine(ctx, next)
}

// CheckTruncated comes after TRUNCATE has locked its tables. It fails with ErrStale if one of them has been redefined, or has got a foreign key
// from another table, since the statement was planned.
func (s *Changer) CheckTruncated(tables []*catalog.Relation) error {
	if err := s.Refresh(); err != nil {
		return err
	}
	now := s.snapshot()
	for _, rel := range tables {
		if now.Version(rel.ID) != rel.Version || s.planned != nil && !slices.Equal(now.Referring(rel.ID), s.planned.Referring(rel.ID)) {
			return ErrStale
		}
	}
	return nil
}
