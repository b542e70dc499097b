package admin

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// repairLost commits again what SQL had committed to a relation and an earlier release then rejected in a replay. The same transaction
// removes those records from the rejected relation. It returns their number. A row that breaks a constraint by now stays rejected.
func (p *Procedures) repairLost(ctx context.Context, rel *catalog.Relation) (int64, error) {
	rejected, ok := p.s.Catalog().RejectedOf(rel.ID)
	if !ok || rejected.Mapping >= catalog.RecordSemantics {
		return 0, nil
	}
	err := p.changer.Lock(ctx)
	if err == nil {
		err = p.s.Lock(ctx, rel, txn.Exclusive)
	}
	if err != nil {
		return 0, err
	}
	offsets, _, err := p.rejectedOffsets(ctx, rejected)
	if err != nil {
		return 0, err
	}
	codec, err := p.o.Codec(rel)
	if err != nil {
		return 0, err
	}
	lost, err := ingest.FindLost(ctx, p.o.Log, codec, offsets.Offsets, rejected.Truncated)
	if err != nil {
		return 0, err
	}
	lenient := *rel // the rows may be older than these checks
	lenient.Checks = slices.DeleteFunc(slices.Clone(rel.Checks), func(c catalog.Check) bool { return c.NotValid })
	table, err := p.s.Written().Statement(write.Repair).Table(&lenient)
	if err != nil {
		return 0, err
	}
	next, repaired := *rejected, int64(0)
	next.Repaired = slices.Clone(next.Repaired)
	for i := range lost {
		if err := reapply(ctx, table, &lost[i]); err == nil {
			next.Repaired = next.Repaired.With(lost[i].Partition, lost[i].Offset)
			repaired++
		} else if !errs.Is(err, errs.Constraint) {
			return 0, err
		}
	}
	if repaired == int64(len(lost)) {
		next.Mapping = catalog.CurrentMapping // Nothing is left to repair, so later calls return at once.
	}
	if err := table.End(ctx); err != nil {
		return 0, err
	}
	if err := p.changer.Redefine(ctx, &next); err != nil {
		return 0, err
	}
	return repaired, p.s.Commit(ctx)
}

// reapply makes the table reflect one lost record: it inserts, updates or deletes the row, unless the record is superseded.
func reapply(ctx context.Context, t *write.Table, l *ingest.Lost) error {
	if l.Superseded {
		return nil
	}
	if l.Key != nil {
		old, exists, err := t.Current(ctx, l.Key, plan.ForUpdate)
		switch {
		case err != nil || !exists && l.Row == nil:
			return err
		case l.Row == nil:
			return t.Delete(ctx, l.Key, old)
		case exists:
			return t.Update(ctx, l.Key, old, l.Row)
		}
	}
	_, err := t.Insert(ctx, l.Row, nil)
	return err
}
