package schemachange

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// changeWatermark checks a change of a stream's watermark or event time against the views that its watermark reaches. A view that only
// passes the watermark on follows a new delay, and loses its event times when the stream loses its own. A final view follows a longer delay.
func (d *definer) changeWatermark(old, next *catalog.Relation) error {
	snap, lost := d.s.snapshot(), next.Options["watermark"] == "" || old.EventTime() != next.EventTime()
	before, _ := plan.Watermark(old)
	after, _ := plan.Watermark(next)
	raised := !lost && after >= before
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

// noteAwaitedPartitions tells the creator of a final view that a partition without records will keep all its windows open.
func (s *Changer) noteAwaitedPartitions(view *catalog.Relation) {
	for _, rel := range s.snapshot().WithSources(view) {
		waits := rel.Kind == catalog.Stream && rel.Options["watermark"] != "" && rel.Options["idle_timeout"] == "" && rel.Mapping >= catalog.ExactSemantics
		if !view.Final || !waits || rel.Partitions < 2 {
			continue
		}
		notice := errs.SQL(codes.SuccessfulCompletion, "a window of %q closes only when each of the %d partitions of %q has a later event", view.Name, rel.Partitions, rel.Name).
			WithHint("To go on without a silent partition, set the stream's idle_timeout. Its events may then be late.")
		if empty := slices.Index(s.stableOffsets(rel), 0); empty >= 0 {
			notice = notice.WithDetail("Partition %d has had no record.", empty)
		}
		s.raise("NOTICE", notice)
	}
}

func readsLateRows(view *catalog.Relation, snap *catalog.Snapshot) bool {
	q, err := ViewQuery(view, snap)
	return err == nil && plan.ReadsLateRows(q)
}
