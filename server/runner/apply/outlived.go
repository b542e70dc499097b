package apply

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// The records that a stream has rejected are stored in a table. This file removes them from there when the node that writes the log appends an
// order to expire them (tick.Orders.Rejected).

// These constants limit how many rejected records of a stream one order removes, because the tick holds the removed records in memory. The
// node that writes the log repeats its order for the rest. Both numbers decide which records a replay keeps, so they must never change.
const (
	maxExpiredRecords = 20_000
	maxExpiredBytes   = 8 << 20
)

// expireRejected removes the rejected records of streams that lie below the given offset in each partition (tick.Orders.Rejected).
func (a *Applier) expireRejected(streams map[delta.RelationID]map[int32]int64) error {
	for id, ends := range streams {
		rejected, ok := a.o.Catalog.Current().RejectedOf(id)
		if !ok || !a.owns(rejected.ID) {
			continue
		}
		// In a replay the heap has these deletions already, so the table is only listed as changed.
		if a.batch == nil {
			a.touched[rejected.ID] = rejected
			continue
		}
		var found Expiring
		for _, partition := range slices.Sorted(maps.Keys(ends)) {
			if err := found.Add(a.batch, rejected, partition, ends[partition]); err != nil {
				return err
			}
		}
		for _, key := range found.Keys {
			if err := a.writeRow(&ingest.RecordChange{Relation: rejected, Key: key}); err != nil {
				return err
			}
		}
	}
	return nil
}

// Expiring collects the keys of the rejected records of a stream that one expiration removes, up to maxExpiredRecords and maxExpiredBytes.
type Expiring struct {
	Keys  [][]byte
	bytes int
}

// IsFull reports whether x has reached the limit on the records or bytes that one expiration may remove.
func (x *Expiring) IsFull() bool {
	return len(x.Keys) >= maxExpiredRecords || x.bytes >= maxExpiredBytes
}

// Add collects the keys of the rejected records of one partition whose offsets are below end, until x is full.
func (x *Expiring) Add(from heap.Reader, rejected *catalog.Relation, partition int32, end int64) error {
	it := from.Scan(rejected.ID, rejectedKey(rejected, partition, 0), rejectedKey(rejected, partition, end), false)
	for !x.IsFull() && it.Next() {
		x.Keys = append(x.Keys, bytes.Clone(it.Key()))
		x.bytes += len(it.Value())
	}
	return errors.Join(it.Err(), it.Close())
}
