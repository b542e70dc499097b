package apply

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// Rereader decodes the rows that ticks have shed from the log again: see tick.Tick.Shed. It belongs to one goroutine.
type Rereader struct{ a *Applier }

// NewRereader returns a Rereader, which touches no store.
func NewRereader(o *tick.Options) Rereader { return Rereader{New(o, log.Position{}, nil)} }

// Restore gives a tick the rows that it has shed, if any. The faults of their records were stored when the tick was made.
func (r Rereader) Restore(ctx context.Context, t *tick.Tick) error {
	if len(t.Unread) == 0 {
		return nil
	}
	a := r.a
	unread := func(topic log.TopicID) bool {
		rel, ok := t.Catalog.ByTopic(topic)
		return ok && t.Unread[rel.ID] > 0
	}
	for a.pos = t.From; a.pos.Less(t.To); {
		entries, err := a.read(ctx, t.LogBytes)
		if err != nil {
			return err
		}
		entries = slices.DeleteFunc(entries, func(e log.Entry) bool { return t.To.Less(e.Position) })
		a.decoders.decodeAhead(a.o, t.Catalog, entries)
		for i := range entries {
			e := &entries[i]
			a.pos, a.at, a.judged = e.Position, e.Position, e.Txn != 0
			err := record.Effects(ctx, a.o.Log, e, unread, func(b log.PartitionBatch) error {
				rel, _ := t.Catalog.ByTopic(b.Partition.Topic)
				_, _, err := a.decodeStream(rel, b)
				return err
			})
			if err != nil {
				return err
			}
			a.endAppend(e)
		}
	}
	for _, c := range a.active {
		if c.Active = false; c.Len() == t.Unread[c.Rel.ID] {
			t.TakeStream(c)
			delete(t.Unread, c.Rel.ID)
		}
	}
	if a.active = a.active[:0]; len(t.Unread) > 0 {
		return errs.New(errs.Internal, "the appends up to %v have other rows than when they were first read", t.To)
	}
	return nil
}
