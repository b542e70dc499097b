package txn

import (
	"context"
	"errors"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// The applier lists the rows that a produced record's cascade or an overtaken transaction has changed, in the index that has their table's id.
// This file writes the records that the table's topic lacks for them (ingest.ReportRecord). The applier removes a row from the list when it
// sees the record of its present version, so a crash or a failover can repeat a record but not lose one.

// reportedRows and reportedBytes bound one commit of ReportCascades, for which the writers of those rows wait.
const reportedRows, reportedBytes = 1000, 1 << 20

var errEnough = errors.New("enough rows for one commit")

// EachUnreported visits the rows of a table whose present version its topic lacks, from a key on. r has the row's key columns.
func (s *Sequencer) EachUnreported(ctx context.Context, table *catalog.Relation, from []byte, visit func(key []byte, r row.Row) error) (err error) {
	// A member of an earlier release would take the records for writes.
	if !ingest.TakesReports(table) || log.LevelOf(s.o.Log) < log.LevelExact {
		return nil
	}
	if err := s.AwaitRelation(ctx, table.ID); err != nil {
		return err
	}
	if err := s.o.Heap.Await(ctx, table.ID); err != nil {
		return err
	}
	it := s.o.Heap.IndexScan(table.ID, from, nil, false)
	for err == nil && it.Next() {
		var r row.Row
		if r, err = rows.Decode(table, it.Value()); err == nil {
			err = visit(append([]byte{}, it.Key()...), r)
		}
	}
	return errors.Join(err, it.Err(), it.Close())
}

// ReportCascades adds the records that a table's topic lacks to the transaction.
func (tx *Tx) ReportCascades(ctx context.Context, table *catalog.Relation, now time.Time, timeout time.Duration) error {
	return tx.seq.EachUnreported(ctx, table, nil, func(key []byte, r row.Row) error { return tx.reportRow(ctx, table, key, r, now, timeout) })
}

// reportRow writes the record of a row as the transaction sees it. The lock keeps the record from following that of a newer version.
func (tx *Tx) reportRow(ctx context.Context, table *catalog.Relation, key []byte, r row.Row, now time.Time, timeout time.Duration) error {
	if _, err := tx.LockNewest(ctx, table.ID, key, ToRead(plan.ForShare), timeout); err != nil {
		return err
	}
	stored, _, err := tx.Newest(ctx, table.ID, key)
	if err != nil {
		return err
	}
	if own, isChanged := tx.Own(table.ID, key); own != nil {
		stored = rows.Encode(own)
	} else if isChanged {
		stored = nil
	}
	if stored != nil {
		if r, err = rows.Decode(table, stored); err != nil {
			return err
		}
	}
	topic, _ := tx.seq.o.Log.TopicByID(table.Topic)
	record, err := ingest.ReportRecord(tx.seq.Followed(table), key, stored, r, topic.Partitions, now)
	if err != nil {
		return err
	}
	return tx.Write(Change{Relation: ingest.RawRecords, New: record})
}

// ReportCascades commits the records that a table's topic lacks. It waits for no lock: it fails with ErrLocked after reporting the other rows.
func (s *Sequencer) ReportCascades(ctx context.Context, id delta.RelationID, now time.Time) (err error) {
	table, exists := s.o.Catalog.Current().ByID(id)
	if !exists {
		return nil
	}
	// A table without such rows is not locked.
	if err := s.EachUnreported(ctx, table, nil, func([]byte, row.Row) error { return errEnough }); !errors.Is(err, errEnough) {
		return err
	}
	for from := []byte{}; from != nil; {
		var failure error
		from, failure = s.reportSome(ctx, id, from, now)
		err = errors.Join(err, failure)
	}
	return err
}

// reportSome makes one commit of ReportCascades. It returns the key at which the next one begins, or nil.
func (s *Sequencer) reportSome(ctx context.Context, id delta.RelationID, from []byte, now time.Time) (next []byte, _ error) {
	tx := s.Begin(ReadCommitted)
	defer tx.Rollback()
	if err := tx.LockTable(ctx, id, RowExclusive, -1); err != nil {
		return nil, err
	}
	// The previous holder of the table's lock may have changed its definition.
	if err := s.AwaitRelation(ctx, 0); err != nil {
		return nil, err
	}
	table, exists := s.o.Catalog.Current().ByID(id)
	if !exists {
		return nil, nil
	}
	var locked error
	err := s.EachUnreported(ctx, table, from, func(key []byte, r row.Row) error {
		if tx.Count() >= reportedRows || tx.Size() >= reportedBytes {
			next = key
			return errEnough
		}
		err := tx.reportRow(ctx, table, key, r, now, -1)
		if errors.Is(err, ErrLocked) {
			locked, err = err, nil
		}
		return err
	})
	if err != nil && !errors.Is(err, errEnough) {
		return nil, err
	}
	if _, err := tx.Commit(ctx, now); err != nil {
		return next, err
	}
	return next, locked
}
