package write

import (
	"context"
	"errors"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// appendEvent inserts a row into a keyed stream, which numbers the events of each key. It returns nil for an event whose id the stream has
// already.
func (t *Table) appendEvent(ctx context.Context, event row.Row, conflict *Conflict) (row.Row, error) {
	add := t.tx.AppendEvent
	if conflict != nil {
		add = t.tx.AppendIfNew
	}
	receipt, err := add(ctx, t.Relation, event, t.Defaulted, t.wait)
	if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.UniqueViolation && conflict != nil {
		return nil, nil // ON CONFLICT DO NOTHING
	}
	t.Receipt = receipt
	if err != nil || receipt.Duplicate {
		t.Skipped++
		return nil, err
	}
	return event, t.fireAfter(nil, event, t.checkSize())
}
