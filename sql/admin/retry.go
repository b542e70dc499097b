package admin

import (
	"cmp"
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// RetryRejected is CALL retry_rejected: it produces the rejected records again that pass the table's present definition, and returns
// the numbers of accepted, superseded and still rejected records. It commits, so it must run outside a transaction block.
func (p *Procedures) RetryRejected(ctx context.Context, st *plan.RetryRejected) (row.Row, error) {
	if p.s.Catalog().Sharded(st.Table) {
		return p.retrySharded(ctx, st)
	}
	repaired, err := p.repairLost(ctx, st.Table)
	if err != nil {
		return nil, err
	}
	rejected, ok := p.s.Catalog().RejectedOf(st.Table.ID)
	if !ok {
		return nil, errs.SQL(codes.UndefinedTable, "relation %q has no rejected records", st.Table.Name)
	}
	// An erasure must not come between the search and the copies.
	if err := p.s.Begin().LockTable(ctx, st.Table.ID, txn.RowExclusive, p.s.LockTimeout()); err != nil {
		return nil, err
	}
	// Two calls at once would both copy a record.
	if err := p.s.Begin().LockTable(ctx, rejected.ID, txn.AccessExclusive, p.s.LockTimeout()); err != nil {
		return nil, err
	}
	offsets, before, err := p.rejectedOffsets(ctx, rejected)
	if err != nil {
		return nil, err
	}
	rel, ok := p.o.Catalog.Current().ByID(st.Table.ID)
	if !ok {
		return nil, errs.SQL(codes.UndefinedTable, "relation %q does not exist", st.Table.Name)
	}
	codec, err := p.o.Codec(rel)
	if err != nil {
		return nil, err
	}
	done, err := ingest.Retry(ctx, p.o.Log, codec, offsets, rejected.Truncated, p.o.Catalog.Erasures())
	// The next call must see what this one has copied, also after a cancel.
	_, after, countErr := p.rejectedOffsets(context.WithoutCancel(ctx), rejected)
	p.reader.AdvanceReadPosition(p.o.Log.End())
	if err != nil || countErr != nil {
		return nil, cmp.Or(err, countErr)
	}
	accepted := min(max(before-after, 0), done.Copied) // a copy may break UNIQUE or FOREIGN KEY, and others may be rejected meanwhile
	if rel.Kind == catalog.Table && after > 0 && done.Open == 0 {
		if err := p.supersede(ctx, rel, offsets.Offsets); err != nil {
			return nil, err
		}
	}
	return row.Row{row.NewInt(repaired + accepted), row.NewInt(done.Superseded), row.NewInt(after - done.Superseded)}, nil
}

// supersede stores that a table lacks nothing of the rejected records up to the last of some, which ends their alarm.
func (p *Procedures) supersede(ctx context.Context, table *catalog.Relation, offsets map[int32][]int64) error {
	var last uint64
	for i, list := range offsets {
		// A record whose Position is forgotten is older than all others.
		at, _ := p.o.Log.PositionOf(log.Partition{Topic: table.Topic, Index: i}, list[len(list)-1])
		last = max(last, at.Sequence)
	}
	if err := p.s.Commit(ctx); err != nil { // The lock of definitions comes before those of tables.
		return err
	}
	if err := p.changer.Lock(ctx); err != nil {
		return err
	}
	rejected, ok := p.s.Catalog().RejectedOf(table.ID)
	if ok && rejected.Truncated < last {
		next := *rejected
		next.Truncated = last
		if err := p.changer.Redefine(ctx, &next); err != nil {
			return err
		}
	}
	return p.s.Commit(ctx)
}

// rejectedOffsets returns the rejected records once all appends are applied, and their number.
func (p *Procedures) rejectedOffsets(ctx context.Context, rejected *catalog.Relation) (found ingest.Rejected, n int64, err error) {
	if _, err := p.o.Sequencer.AwaitAllApplied(ctx); err != nil {
		return found, 0, err
	}
	found = ingest.Rejected{Offsets: map[int32][]int64{}, Partial: map[int32][]int64{}}
	err = p.s.Written().Statement(write.Record).Each(ctx, rejected, func(r row.Row) error {
		partition, offset := int32(r[catalog.RejectedKey[0]].Int()), r[catalog.RejectedKey[1]].Int()
		found.Offsets[partition], n = append(found.Offsets[partition], offset), n+1
		if ingest.IsPartial(r[0].Str()) {
			found.Partial[partition] = append(found.Partial[partition], offset)
		}
		return nil
	})
	return found, n, err
}
