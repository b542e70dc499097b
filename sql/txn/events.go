package txn

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file assigns revisions to the events of a keyed stream, for SQL and for produced records alike. An event's revision is its sequence
// number within its key. The writer holds a lock on the key until its append has a Position, and continues from the key's newest revision.
// That revision may come from the writer's own transaction, from an unapplied append, or from storage. Two indexes serve this: Events.Heads
// maps a key to its last revision, and Events.IDs maps an event id to its event.

const (
	// maxEventKey bounds the bytes of an event's key, its id and each of its tags, because they are copied into locks and index entries.
	maxEventKey = 8 << 10
	// maxTags bounds the tags of an event or a condition.
	maxTags = 1000
)

// StaleRevision is the error that a conflict on a keyed stream wraps. Its value is the key's current revision: the sequence number of the
// key's last event.
type StaleRevision int64

func (r StaleRevision) Error() string {
	return fmt.Sprintf("the key's current revision is %d", int64(r))
}

// AppendEvent appends an event to a keyed stream and sets its revision, which is its sequence number within its key. An event that is already
// stored under its id is a duplicate and is not appended. defaulted is as in ingest.SameEvent.
//
// AppendEvent fails with 23505 if another event has the id, if the event states a revision other than the next, or if the transaction
// states a condition and has both new events and duplicates. It fails with 54000 if the key, the id or the tags are too large, and it
// returns the errors of lock waits.
func (tx *Tx) AppendEvent(ctx context.Context, stream *catalog.Relation, event row.Row, defaulted []int, timeout time.Duration) (ingest.Receipt, error) {
	conditional := !event[stream.Events.Revision].IsNull()
	receipt, err := tx.AppendIfNew(ctx, stream, event, defaulted, timeout)
	if err != nil {
		return receipt, err
	}
	return receipt, tx.noteEvent(ctx, stream.AsTable(), event, receipt, conditional)
}

// AppendIfNew is like AppendEvent, but a duplicate does not conflict with the transaction's new events.
func (tx *Tx) AppendIfNew(ctx context.Context, stream *catalog.Relation, event row.Row, defaulted []int, timeout time.Duration) (ingest.Receipt, error) {
	table := stream.AsTable()
	// This check cannot wait for Write. The ids of erased events are still stored, so the event could be skipped as a duplicate.
	if err := tx.checkNotErased(&Change{Relation: table, New: event}); err != nil {
		return ingest.Receipt{}, err
	}
	receipt, err := tx.assignRevision(ctx, table, event, defaulted, timeout)
	if err != nil || receipt.Duplicate {
		return receipt, err
	}
	return receipt, tx.Write(Change{Relation: table, Key: rows.Key(nil, table, event), New: event})
}

// assignRevision locks the key and the id of an event, and writes the key's next revision (sequence number) into the event. If the key
// already has an event with that id, it returns that event's revision in a receipt marked Duplicate. table is the stream's definition as a
// table (Relation.AsTable).
func (tx *Tx) assignRevision(ctx context.Context, table *catalog.Relation, event row.Row, defaulted []int, timeout time.Duration) (_ ingest.Receipt, err error) {
	e, head := table.Events, rows.HeadEntry(table, event)
	var id []byte
	if e.ID >= 0 && !event[e.ID].IsNull() {
		id = rows.AppendOrderedKey(nil, table, []int{e.ID}, event)
	}
	if err := checkLength("key", len(head)); err != nil {
		return ingest.Receipt{}, err
	}
	if err := checkLength("id", len(id)); err != nil {
		return ingest.Receipt{}, err
	}
	if err := checkTags(rows.Tags(table, event)); err != nil {
		return ingest.Receipt{}, err
	}
	// If an event already has this id, stored is set to that event's primary key: its encoded key, followed by its revision.
	var stored []byte
	last, err := tx.lockNewestEntry(ctx, e.Heads, head, timeout)
	if err == nil && id != nil {
		stored, err = tx.lockNewestEntry(ctx, e.IDs, id, timeout)
	}
	current, stated := rows.DecodeRevision(last), event[e.Revision]
	switch {
	case err != nil:
		return ingest.Receipt{}, err
	case bytes.HasPrefix(stored, head): // An event of the same key has the id, so this one must be a duplicate.
		repeated, err := tx.isRepeated(ctx, table, stored, event, defaulted)
		if err != nil {
			return ingest.Receipt{}, err
		}
		if !repeated { // Indexes[0] is the unique index of event ids.
			e := errs.New(errs.Conflict, "another event in %q has the same id: %w", table.Name, StaleRevision(current))
			e = e.WithDetail("Current revision: %d.", current).WithHint("Retry an event with the same content, and give a new event a new id.")
			return ingest.Receipt{}, tx.conflict(ctx, table, table.Indexes[0].Name, e)
		}
		revision, _, err := row.DecodeKey(stored[len(head):], row.T(row.Int8), false)
		return ingest.Receipt{Revision: revision.Int(), Duplicate: true}, err
	case stored != nil:
		return ingest.Receipt{}, tx.conflict(ctx, table, table.Indexes[0].Name, errs.New(errs.Conflict, "an event of another key in %q has the same id", table.Name))
	case !stated.IsNull() && stated.Int() != current+1:
		return ingest.Receipt{}, tx.conflictAt(ctx, table, table.KeyName, current, "cannot append revision %d to %q", stated.Int(), table.Name)
	}
	event[e.Revision] = row.NewInt(current + 1)
	// The claims make the id and the new revision visible to the transaction's later events (lockNewestEntry).
	if id != nil {
		err = tx.Claim(e.IDs, id, rows.Key(nil, table, event))
	}
	if err != nil {
		return ingest.Receipt{Revision: current + 1}, err
	}
	return ingest.Receipt{Revision: current + 1}, tx.Claim(e.Heads, head, rows.EncodeRevision(current+1))
}

const decideAgain = "Read the newer events, and decide again."

// conflictAt returns a unique violation (23505), as Tx.conflict does, and includes the key's current revision in the error.
func (tx *Tx) conflictAt(ctx context.Context, table *catalog.Relation, constraint string, current int64, format string, args ...any) error {
	e := errs.New(errs.Conflict, "%s: %w", fmt.Sprintf(format, args...), StaleRevision(current))
	return tx.conflict(ctx, table, constraint, e.WithDetail("Current revision: %d.", current).WithHint(decideAgain))
}

// conflict returns e as a unique violation (23505). It first waits until the conflicting events are durable, so that the client finds them
// when it reads again.
func (tx *Tx) conflict(ctx context.Context, table *catalog.Relation, constraint string, e *errs.Error) error {
	e.State, e.Schema, e.Table, e.Constraint = codes.UniqueViolation, table.Schema, table.Name, constraint
	return cmp.Or(tx.AwaitSeen(ctx), error(e))
}

// lockNewestEntry locks an entry of a unique index, and returns its newest value, or nil if it has none.
func (tx *Tx) lockNewestEntry(ctx context.Context, index delta.RelationID, entry []byte, timeout time.Duration) ([]byte, error) {
	if value, own := tx.Claimed(index, entry); own {
		return value, nil
	}
	if err := tx.LockEntry(ctx, index, entry, timeout); err != nil {
		return nil, err
	}
	value, _, err := tx.Entry(ctx, index, entry)
	return value, err
}

func checkLength(what string, length int) error {
	if length > maxEventKey {
		return errs.SQL(codes.ProgramLimitExceeded, "the event's %s takes %d bytes, and the limit is %d", what, length, maxEventKey)
	}
	return nil
}

func checkTags(tags []string) (err error) {
	if len(tags) > maxTags {
		return errs.SQL(codes.ProgramLimitExceeded, "there are %d tags, and the limit is %d", len(tags), maxTags)
	}
	for _, tag := range tags {
		if err == nil {
			err = checkLength("tag", len(tag))
		}
	}
	return err
}

// setEventPending keeps the revision and the tags of an unapplied event in memory, so that later writers can continue the key's numbering
// and check their conditions on tags. The caller holds mu.
func (s *Sequencer) setEventPending(c *ingest.RecordChange, t *log.Ticket) {
	e := c.Relation.Events
	s.setPending(&pendingRow{res: Resource{e.Heads, string(rows.HeadEntry(c.Relation, c.Row))}, row: rows.EncodeRevision(c.Row[e.Revision].Int()), ticket: t})
	for _, tag := range rows.Tags(c.Relation, c.Row) {
		s.setPending(&pendingRow{res: Resource{e.Arrivals, tag}, row: c.Encoded, ticket: t})
	}
}
