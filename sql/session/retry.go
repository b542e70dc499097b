package session

import (
	"cmp"
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// retryRejected is CALL retry_rejected: it produces the rejected records again that pass the table's present definition.
func (s *Session) retryRejected(ctx context.Context, st *plan.RetryRejected) (*result, error) {
	if s.block || s.tx != nil && s.tx.Dirty() {
		return nil, errs.SQL(codes.ActiveSQLTransaction, "retry_rejected cannot run inside a transaction block")
	}
	if s.snapshot().Sharded(st.Table) {
		return s.retrySharded(ctx, st)
	}
	repaired, err := s.repairLost(ctx, st.Table)
	if err != nil {
		return nil, err
	}
	rejected, ok := s.snapshot().RejectedOf(st.Table.ID)
	if !ok {
		return nil, errs.SQL(codes.UndefinedTable, "relation %q has no rejected records", st.Table.Name)
	}
	// Two calls at once would both copy a record.
	if err := s.begin().LockTable(ctx, rejected.ID, txn.AccessExclusive, s.lockTimeout()); err != nil {
		return nil, err
	}
	offsets, before, err := s.rejectedOffsets(ctx, rejected)
	if err != nil {
		return nil, err
	}
	rel, ok := s.db.o.Catalog.Current().ByID(st.Table.ID)
	if !ok {
		return nil, errs.SQL(codes.UndefinedTable, "relation %q does not exist", st.Table.Name)
	}
	codec, err := s.db.o.Codec(rel)
	if err != nil {
		return nil, err
	}
	done, err := ingest.Retry(ctx, s.db.o.Log, codec, offsets, rejected.Truncated)
	// The next call must see what this one has copied, also after a cancel.
	_, after, countErr := s.rejectedOffsets(context.WithoutCancel(ctx), rejected)
	s.reader.Saw(s.db.o.Log.End())
	if err != nil || countErr != nil {
		return nil, cmp.Or(err, countErr)
	}
	accepted := min(max(before-after, 0), done.Copied) // a copy may break UNIQUE or FOREIGN KEY, and others may be rejected meanwhile
	counts := row.Row{row.NewInt(repaired + accepted), row.NewInt(done.Superseded), row.NewInt(after - done.Superseded)}
	return &result{tag: "CALL", columns: describe(st.ResultColumns()), rows: &list{[]row.Row{counts}}}, nil
}

// rejectedOffsets returns the rising offsets of the rejected records of each partition, once all appends are applied, and their number.
func (s *Session) rejectedOffsets(ctx context.Context, rejected *catalog.Relation) (offsets map[int32][]int64, n int64, err error) {
	if _, err := s.db.o.Sequencer.Settle(ctx); err != nil {
		return nil, 0, err
	}
	offsets = map[int32][]int64{}
	err = s.changes(write.Record).Each(ctx, rejected, func(r row.Row) error {
		p := int32(r[catalog.RejectedKey[0]].Int())
		offsets[p], n = append(offsets[p], r[catalog.RejectedKey[1]].Int()), n+1
		return nil
	})
	return offsets, n, err
}
