package schemachange

import (
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// changeWatermark checks a change of a stream's watermark or event time against the views that its watermark reaches. A view that only
// passes the watermark on follows a new delay, and loses its event times when the stream loses its own. A final view follows a longer delay.
func (d *definer) changeWatermark(old, next *catalog.Relation) error {
	snap, lost := d.s.snapshot(), next.Options["watermark"] == "" || old.EventTime() != next.EventTime()
	before, _ := plan.Watermark(old)
	after, _ := plan.Watermark(next)
	raised := !lost && after >= before && d.s.db.current()
	reached := []*catalog.Relation{old}
	for i := 0; i < len(reached); i++ {
		for _, v := range snap.Dependents(reached[i].ID) {
			if v.Final && !raised {
				return errs.SQL(codes.DependentObjectsStillExist, "cannot change the watermark of %q because materialized view %q closes its windows by it", next.Name, v.Name).
					WithHint("Under a final view, the interval can only be raised.")
			}
			if lost && v.Temporal && readsLateRows(v, snap) {
				return errs.SQL(codes.DependentObjectsStillExist, "cannot remove the watermark of %q because materialized view %q reads late rows", next.Name, v.Name)
			}
			if len(v.EventTimes) > 0 && !slices.Contains(reached, v) {
				reached = append(reached, v)
			}
		}
	}
	if !lost {
		return nil
	}
	for _, v := range reached[1:] {
		untimed := clone(v)
		untimed.EventTimes = nil
		if err := d.add(&catalog.Record{ID: v.ID, Relation: untimed}); err != nil {
			return err
		}
	}
	return nil
}

func readsLateRows(view *catalog.Relation, snap *catalog.Snapshot) bool {
	q, err := ViewQuery(view, snap)
	return err == nil && plan.ReadsLateRows(q)
}

// findProducing returns the catalog.Relation.Producing of a new definition of a view. The stored rows do not tell when or how they were
// written, so the definition carries this into the log, where every member and every replay finds it.
func (s *Changer) findProducing(ctx context.Context, view *catalog.Relation) map[delta.RelationID][]int32 {
	producing := map[delta.RelationID][]int32{}
	for _, in := range s.snapshot().WithSources(view) {
		if _, ok := plan.Watermark(in); !ok || in.Kind != catalog.Stream || in.Mapping < catalog.WatermarkSemantics || in.Partitions < 2 {
			continue
		}
		now := s.db.o.Clock.Now()
		if last, err := readEntry(ctx, s.db.o.Log, s.db.o.Log.End()); err == nil && last.Time.After(now) { // the log's time never goes back
			now = last.Time
		}
		since := now.Add(-ivm.Patience(in))
		for index := range int32(in.Partitions) {
			if isProducing(ctx, s.db.o.Log, log.Partition{Topic: in.Topic, Index: index}, since) {
				producing[in.ID] = append(producing[in.ID], index)
			}
		}
	}
	if len(producing) == 0 {
		return nil
	}
	return producing
}

// isProducing reports whether a partition has an open Kafka transaction, or ends with a record that a client has produced after a time. If
// the log cannot tell, the answer is true, which only delays windows.
func isProducing(ctx context.Context, l log.Log, p log.Partition, since time.Time) bool {
	bounds, err := l.Bounds(p)
	if err != nil || bounds.End == bounds.Start { // the topic may be a part of the same transaction
		return false
	}
	last, err := l.PositionOf(p, bounds.End-1)
	if err != nil || bounds.Stable < bounds.End {
		return true
	}
	if before, err := l.PositionAt(since); err == nil && !before.Less(last) {
		return false
	}
	e, err := readEntry(ctx, l, last)
	return err != nil || e.Txn == 0 && e.Time.After(since)
}

// readEntry returns the append at a durable Position.
func readEntry(ctx context.Context, l log.Log, at log.Position) (log.Entry, error) {
	at.Sequence--
	entries, err := l.ReadFrom(ctx, at, 1)
	if err != nil {
		return log.Entry{}, err
	}
	return entries[0], nil
}
