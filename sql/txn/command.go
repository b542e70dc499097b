package txn

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// command tracks the events of keyed streams that a client appends in one request, to detect a request that mixes new events with
// duplicates.
//
// An event whose id is already stored is a duplicate. Its conditions, such as an expected revision, are not checked again, because they held
// the first time. A new event of the same request might rely on those unchecked conditions. So a request that states any condition fails
// with a conflict as soon as it has both a duplicate and a new event.
type command struct {
	conditional, hasNew bool
	// table and head are the stream and the encoded key of the first duplicate event. table is nil if there is no duplicate.
	table *catalog.Relation
	head  []byte
}

// noteEvent records whether an event of the current request is new or a duplicate of a stored one. It fails with 23505 if the request has
// both kinds and states a condition. The argument conditional says that this event states one, such as an expected revision.
func (tx *Tx) noteEvent(ctx context.Context, table *catalog.Relation, event row.Row, receipt ingest.Receipt, conditional bool) error {
	c := &tx.command
	if !receipt.Duplicate {
		c.hasNew = true
	} else if c.table == nil {
		c.table, c.head = table, rows.HeadEntry(table, event)
	}
	if conditional {
		return tx.noteCondition(ctx)
	}
	return tx.checkCommand(ctx)
}

// noteCondition records that the transaction's events depend on a condition, such as an expected revision. It fails with 23505 if some of
// those events are new and others are duplicates of stored ones.
func (tx *Tx) noteCondition(ctx context.Context) error {
	tx.command.conditional = true
	return tx.checkCommand(ctx)
}

func (tx *Tx) checkCommand(ctx context.Context) error {
	c := &tx.command
	if !c.conditional || !c.hasNew || c.table == nil {
		return nil
	}
	// The error reports the key's last revision without this request's own events, which will not be stored.
	last, _, err := tx.Entry(ctx, c.table.Events.Heads, c.head)
	if err != nil {
		return err
	}
	// The error names the unique index of event ids, which is the first index of the stream's definition as a table.
	return tx.conflictAt(ctx, c.table, c.table.Indexes[0].Name, rows.DecodeRevision(last), "a conditional append to %q has both new events and repeated event ids", c.table.Name)
}

// isRepeated reports whether an event has the same content as the earlier event with its id. key is the earlier event's key in the heap.
func (tx *Tx) isRepeated(ctx context.Context, table *catalog.Relation, key []byte, event row.Row, defaulted []int) (bool, error) {
	earlier, own := tx.Own(table.ID, key)
	if !own {
		earlier, own = tx.producedEvents[Resource{table.ID, string(key)}]
	}
	if !own {
		var err error
		if earlier, err = tx.readEvent(ctx, table, key); err != nil {
			return false, err
		}
	}
	return ingest.SameEvent(table.Stream, earlier, event, defaulted), nil
}

// readEvent returns the event that another transaction has appended at key. The caller has locked the event's id and found it in use, so
// the event must exist.
func (tx *Tx) readEvent(ctx context.Context, table *catalog.Relation, key []byte) (row.Row, error) {
	s := tx.seq
	encoded, found, err := s.o.Heap.Get(table.ID, key)
	if err == nil && !found { // The event's append is in the log but not applied yet.
		if err = tx.AwaitSeen(ctx); err == nil {
			err = s.o.WaitApplied(ctx, s.o.Log.End())
		}
		if err == nil {
			encoded, found, err = s.o.Heap.Get(table.ID, key)
		}
	}
	if err != nil || !found {
		return nil, cmp.Or(err, error(errs.New(errs.Internal, "an event id of %q leads to no event", table.Name)))
	}
	return rows.Decode(table, encoded)
}
