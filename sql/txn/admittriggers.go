package txn

import (
	"context"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A trigger runs in a session, and a Kafka producer has none. So a produced record that would fire a trigger is refused, unless the trigger's
// table says that its triggers are for SQL (catalog.TriggersOption).

// guardingTrigger is a trigger that a record must not pass. The zero value is none.
type guardingTrigger struct {
	on      *catalog.Relation
	trigger *catalog.TriggerDef
}

// guardingTriggers are those of a relation, for a record with a row and for a delete.
type guardingTriggers struct{ write, remove guardingTrigger }

// guardsOf returns no triggers over a Kafka cluster, because nothing can be refused that the cluster has acknowledged.
func (s *Sequencer) guardsOf(r *catalog.Relation) (g guardingTriggers) {
	switch snap := s.o.Catalog.Current(); {
	case !snap.HasRoutines(), s.o.Log.Shared() != nil:
	case r.Kind == catalog.Stream:
		g.write = findFired(snap, r, catalog.OnInsert)
	default:
		g.write, g.remove = findFired(snap, r, catalog.OnInsert|catalog.OnUpdate), findFired(snap, r, catalog.OnDelete)
	}
	return g
}

// findFired returns a guarding trigger that events on r may fire, on r itself or through the actions of foreign keys.
func findFired(snap *catalog.Snapshot, r *catalog.Relation, events catalog.Event) guardingTrigger {
	type change struct {
		rel    *catalog.Relation
		events catalog.Event
	}
	for changes, i := []change{{r, events}}, 0; i < len(changes); i++ {
		c := changes[i]
		if t := c.rel.GuardingTrigger(c.events, false); t != nil {
			return guardingTrigger{c.rel, t}
		}
		for child, fk := range rows.Referring(snap, c.rel) {
			next := change{rel: child}
			if c.events&catalog.OnDelete != 0 && fk.OnDelete == catalog.Cascade {
				next.events = catalog.OnDelete
			} else if c.events&catalog.OnDelete != 0 && changesChildren(fk.OnDelete) {
				next.events = catalog.OnUpdate
			}
			// A record cannot change a primary key, but the action of a foreign key can.
			if c.events&catalog.OnUpdate != 0 && changesChildren(fk.OnUpdate) && (fk.Index != 0 || i > 0) {
				next.events |= catalog.OnUpdate
			}
			if next.events != 0 && !slices.Contains(changes, next) {
				changes = append(changes, next)
			}
		}
	}
	return guardingTrigger{}
}

func changesChildren(a catalog.Action) bool { return a != catalog.NoAction && a != catalog.Restrict }

// check returns a *log.RecordError for the first record that would pass a trigger.
func (g *guardingTriggers) check(d *ingest.Decoded) error {
	if *g == (guardingTriggers{}) {
		return nil
	}
	for i := range d.Changes {
		c, guard := &d.Changes[i], g.write
		if c.Row == nil {
			guard = g.remove
		}
		if guard.trigger != nil {
			return &log.RecordError{Index: int(c.Index), Message: fmt.Sprintf(
				"trigger %q on %q cannot run for a Kafka record: write with SQL or HTTP, or give that table the option %s = '%s'",
				guard.trigger.Name, guard.on.Name, catalog.TriggersOption, catalog.SQLOnly)}
		}
	}
	return nil
}

// checkTxnTriggers refuses the commit of a Kafka transaction whose records for r would pass a trigger. Each record was checked when it
// arrived, but the trigger may be newer. batches are those of log.TxnHook.
func (s *Sequencer) checkTxnTriggers(ctx context.Context, r *catalog.Relation, batches []log.PartitionBatch) error {
	guards := s.guardsOf(r)
	if guards == (guardingTriggers{}) {
		return nil
	}
	codec, err := s.o.Codec(r)
	if err != nil {
		return err
	}
	check := func(p log.Partition, batch []byte) error {
		d, err := codec.DecodeWithin(batch, ingest.Place{Topic: p.Topic, Partition: p.Index}, max(s.o.Memory.Limit(), minBatchMemory))
		if err != nil {
			return err
		}
		if err := guards.check(d); err != nil {
			return errs.New(errs.Constraint, "%q refuses the transaction: %w", r.Name, err)
		}
		return nil
	}
	for _, b := range batches {
		switch {
		case b.Partition.Topic != r.Topic:
		case b.Batch != nil:
			err = check(b.Partition, b.Batch)
		default:
			err = s.visitUnstable(ctx, b.Partition, check)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// visitUnstable visits the batches of producers' transactions from a partition's last stable offset on. They include all open transactions.
func (s *Sequencer) visitUnstable(ctx context.Context, p log.Partition, visit func(log.Partition, []byte) error) error {
	bounds, err := s.o.Log.Bounds(p)
	if err != nil {
		return err
	}
	reader := record.NewReader(s.o.Log, p, bounds.Stable, bounds.End)
	for reader.Next(ctx) {
		if b := reader.Batch(); b.Transactional() && !b.Control() && !log.IsBulkProducer(b.ProducerID) {
			if err := visit(p, b.Bytes); err != nil {
				return err
			}
		}
	}
	return reader.Err()
}
