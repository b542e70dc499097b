package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// retriedRanges bounds the ranges of offsets that one commit of retrySharded lists in its catalog record.
	retriedRanges = 2000
	// retriedGap is how many accepted records such a range may span between two rejected records.
	retriedGap = 64
)

var errRangesFull = errors.New("the commit lists enough ranges")

// retrySharded is retry_rejected for a sharded stream. A row may belong to another shard than the one that has rejected its record, so a
// copy of the record would not reach both. One commit therefore inserts the rows, and tells all shards which rejected records to remove.
func (p *Procedures) retrySharded(ctx context.Context, st *plan.RetryRejected) (row.Row, error) {
	for total := int64(0); ; {
		accepted, left, err := p.insertRejected(ctx, st.Table.ID)
		if err != nil && err != errRangesFull {
			return nil, err
		}
		if err := p.s.Commit(ctx); err != nil {
			return nil, err
		}
		total += accepted
		if err == nil {
			return row.Row{row.NewInt(total), row.NewInt(0), row.NewInt(left)}, nil
		}
	}
}

// insertRejected prepares one such commit. It returns errRangesFull if the commit has no room for the remaining records.
func (p *Procedures) insertRejected(ctx context.Context, stream delta.RelationID) (accepted, left int64, err error) {
	if err := p.changer.Lock(ctx); err != nil { // two calls at once would both insert a row
		return 0, 0, err
	}
	rel, _ := p.s.Catalog().ByID(stream)
	rejected, ok := p.s.Catalog().RejectedOf(stream)
	if !ok {
		return 0, 0, errs.SQL(codes.UndefinedTable, "the stream was dropped")
	}
	if err := p.s.Lock(ctx, rel, txn.RowExclusive); err != nil {
		return 0, 0, err
	}
	offsets := map[int32][]int64{}
	query := "SELECT _partition, _offset FROM " + sql.Quote(rejected.Schema) + "." + sql.Quote(rejected.Name) + " ORDER BY 1, 2"
	err = p.s.EachOf(ctx, query, func(r row.Row) error {
		partition := int32(r[0].Int())
		offsets[partition], left = append(offsets[partition], r[1].Int()), left+1
		return nil
	})
	if err != nil {
		return 0, 0, err
	}
	codec, err := p.o.Codec(rel)
	if err != nil {
		return 0, 0, err
	}
	table, err := p.s.Written().Statement(write.Repair).Table(rel)
	if err != nil {
		return 0, 0, err
	}
	next := *rejected
	next.Repaired = nil
	full := ingest.EachAcceptable(ctx, p.o.Log, codec, offsets, func(partition int32, offset int64, r row.Row) error {
		if len(next.Repaired) >= retriedRanges {
			return errRangesFull
		}
		next.Repaired = withRetried(next.Repaired, offsets[partition], partition, offset)
		accepted++
		_, err := table.Insert(ctx, r, nil)
		return err
	})
	if errors.Is(full, errRangesFull) {
		full = errRangesFull
	} else if full != nil {
		return 0, 0, full
	}
	if err = table.End(ctx); err == nil && accepted > 0 {
		err = p.changer.Redefine(ctx, &next)
	}
	return accepted, left - accepted, cmp.Or(err, full)
}

// withRetried adds a record to the last range if no record that stays rejected lies between them.
func withRetried(ranges catalog.OffsetRanges, rejected []int64, partition int32, offset int64) catalog.OffsetRanges {
	if i, _ := slices.BinarySearch(rejected, offset); i > 0 && len(ranges) > 0 {
		if last := &ranges[len(ranges)-1]; last.Partition == partition && last.To == rejected[i-1]+1 && offset-last.To <= retriedGap {
			last.To = offset
		}
	}
	return ranges.With(partition, offset)
}
