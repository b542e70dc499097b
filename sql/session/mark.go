package session

import (
	"context"

	"github.com/miracledb/miracledb/log"
)

// storeMark appends sql.Options.Mark by itself, for a request whose effect is in no append of rows or definitions. A repeat must not have that
// effect again, nor one that the request itself has lacked, as a DELETE does that finds no row.
func (s *Session) storeMark(ctx context.Context) error {
	if s.mark == nil || s.isMarkStored {
		return nil
	}
	batch, err := s.mark()
	if err == nil {
		_, err = log.Commit(ctx, s.db.o.Log, log.Append{Batches: []log.PartitionBatch{batch}, Reserve: true})
	}
	s.isMarkStored = err == nil
	return err
}
