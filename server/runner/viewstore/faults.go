package viewstore

import (
	"bytes"
	"errors"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// RemoveFaults removes the faults of a view (the stored records of rows on which it fails) whose keys the filter accepts.
func RemoveFaults(b *Batch, view delta.RelationID, which func(key []byte) bool) error {
	return VisitFaults(b, view, which, func(key []byte, f version.Fault) error {
		_, _, err := b.AddWeight(version.FaultsOf(view), key, nil, -f.Count)
		return err
	})
}

// VisitFaults calls the function visit for each fault of a view (a stored record of a row on which its query fails) whose key passes the
// given filter. That function may write to the batch b.
func VisitFaults(b *Batch, view delta.RelationID, which func(key []byte) bool, visit func(key []byte, f version.Fault) error) error {
	// The batch must not be written while it is scanned, so up to atOnce faults are collected, and visited after the scan is closed.
	const atOnce = 4096
	// from is the key at which the next scan begins, or nil after the last fault.
	for from := []byte{}; from != nil; {
		var found []heap.Edit
		it := b.Scan(version.FaultsOf(view), from, nil, false)
		from = nil
		for it.Next() {
			if len(found) == atOnce {
				from = bytes.Clone(it.Key())
				break
			}
			if which(it.Key()) {
				found = append(found, heap.Edit{Key: bytes.Clone(it.Key()), Row: bytes.Clone(it.Value())})
			}
		}
		if err := errors.Join(it.Err(), it.Close()); err != nil {
			return err
		}
		for _, entry := range found {
			f, err := version.DecodeFault(view, entry.Key, entry.Row)
			if err == nil {
				err = visit(entry.Key, f)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}
