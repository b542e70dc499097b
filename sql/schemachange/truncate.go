package schemachange

import (
	"context"

	"github.com/miracledb/miracledb/views/catalog"
)

// SupersedeRejected comes before a table's rows are truncated. A rejected record has no row that a tombstone could delete, so its relation
// notes the moment. A table without rejected records takes no catalog lock.
func (s *Changer) SupersedeRejected(ctx context.Context, table *catalog.Relation, size func(*catalog.Relation) (rows, bytes int64)) error {
	rejected, ok := s.snapshot().RejectedOf(table.ID)
	if !ok {
		return nil
	}
	if _, err := s.db.o.Sequencer.Settle(ctx); err != nil {
		return err
	}
	if _, bytes := size(rejected); bytes == 0 {
		return nil
	}
	if err := s.Lock(ctx); err != nil {
		return err
	}
	if rejected, ok = s.snapshot().RejectedOf(table.ID); !ok {
		return nil // dropped meanwhile, which the caller finds
	}
	next := clone(rejected)
	next.Truncated = s.db.o.Log.End().Sequence
	return s.Redefine(ctx, next)
}
