package txn

import (
	"slices"
	"sort"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file implements SERIALIZABLE by validating reads at the commit. A transaction that writes commits only if everything that it has read
// is unchanged according to the history (history.go), so it takes effect as if it had run at the moment of its commit. A read-only
// transaction has seen the state after some commit, and needs no check.

// If a SERIALIZABLE transaction reads more keys or ranges of one relation than these limits allow, it counts as having read the whole
// relation.
const (
	maxReadKeys   = 100_000
	maxReadRanges = 256
)

var errReadChanged = errs.SQL(codes.SerializationFailure, "could not serialize access due to read/write dependencies among transactions").
	WithHint("The transaction might succeed if retried.")

// readSet is what a SERIALIZABLE transaction has read of one relation.
type readSet struct {
	rel    *catalog.Relation
	all    bool
	keys   map[string]struct{}
	ranges []func(row.Row) bool
}

// TracksReads reports whether the transaction is SERIALIZABLE and has its snapshot. Queries must then report their reads with ReadKey,
// ReadRange or ReadAll.
func (tx *Tx) TracksReads() bool { return tx.Isolation == Serializable && tx.HasSnapshot() }

// readsOf returns the set in which to record a read of a relation, and creates the set if necessary. It returns nil if the read need not be
// recorded, as when the whole relation already counts as read.
func (tx *Tx) readsOf(rel *catalog.Relation) *readSet {
	if !tx.TracksReads() || rel.Temporary() || tx.Truncated(rel.ID) {
		return nil
	}
	set := tx.reads[rel.ID]
	if set == nil {
		if tx.reads == nil {
			tx.reads = map[delta.RelationID]*readSet{}
		}
		set = &readSet{keys: map[string]struct{}{}}
		tx.reads[rel.ID] = set
	}
	if set.all || len(set.keys) >= maxReadKeys || len(set.ranges) >= maxReadRanges {
		set.all = true
		return nil
	}
	set.rel = rel
	return set
}

// ReadAll notes a read of a whole relation.
func (tx *Tx) ReadAll(rel *catalog.Relation) {
	if set := tx.readsOf(rel); set != nil {
		*set = readSet{all: true}
	}
}

// ReadKey notes a read of the row at a key, whether it exists or not.
func (tx *Tx) ReadKey(rel *catalog.Relation, key []byte) {
	if set := tx.readsOf(rel); set != nil {
		set.keys[string(key)] = struct{}{}
	}
}

// ReadRange notes a read of all rows of a table or stream for which within is true.
func (tx *Tx) ReadRange(rel *catalog.Relation, within func(row.Row) bool) {
	if set := tx.readsOf(rel); set != nil {
		set.ranges = append(set.ranges, within)
	}
}

// CheckReads fails with 40001 if another commit has changed something that this SERIALIZABLE transaction has read. It remembers how far it
// has checked, so the final validation under the sequencer's mutex covers only later commits.
func (tx *Tx) CheckReads() error {
	if len(tx.reads) == 0 {
		return nil
	}
	s := tx.seq
	s.mu.Lock()
	versions, end, err := tx.versionsSince(0)
	s.mu.Unlock()
	if err == nil {
		err = tx.checkVersions(versions)
	}
	tx.readsChecked = end
	return err
}

// versionsSince returns the recorded row versions that are newer than the transaction's snapshot. It skips the first n versions that were
// ever recorded. The result end is the number recorded so far, so passing it as n to a later call yields only new versions. It fails with
// 40001 if a relation that was read has changes whose rows were not recorded. The caller holds the sequencer's mutex.
func (tx *Tx) versionsSince(n int) (_ []pastVersion, end int, err error) {
	s, h := tx.seq, &tx.seq.mu.history
	for id := range tx.reads {
		if !s.hasHistorySince(id, tx.snapshot.at) {
			return nil, 0, errReadChanged
		}
	}
	first := sort.Search(len(h.versions), func(i int) bool { return tx.snapshot.at.Less(h.versions[i].at) })
	// n and end count from the first version ever recorded, and h.dropped of those have since left the front of the slice.
	return h.versions[max(first, n-h.dropped):], h.dropped + len(h.versions), nil
}

// checkVersions fails with 40001 if a row version of another commit conflicts with the transaction's reads. It conflicts if its key was
// read, or if the row lies in a range that was read, either before or after the change.
func (tx *Tx) checkVersions(versions []pastVersion) error {
	for i := range versions {
		v := &versions[i]
		set := tx.reads[v.res.ID]
		if set == nil {
			continue
		}
		if _, read := set.keys[v.res.Key]; read || set.all {
			return errReadChanged
		}
		if len(set.ranges) == 0 {
			continue
		}
		// before is the row as the snapshot has it. A row without a primary key is only ever appended, so it has no earlier version.
		var before []byte
		var err error
		if set.rel.Keyed() {
			before, _, err = tx.snapshot.rows.Get(v.res.ID, []byte(v.res.Key))
		}
		if err != nil {
			return err
		}
		if err := set.checkOutside(before); err != nil {
			return err
		}
		if err := set.checkOutside(v.row); err != nil {
			return err
		}
	}
	return nil
}

// checkOutside fails with 40001 if the encoded row lies in a range that the transaction has read. A nil row lies in no range.
func (set *readSet) checkOutside(encoded []byte) error {
	if encoded == nil {
		return nil
	}
	r, err := rows.Decode(set.rel, encoded)
	if err == nil && set.covers(r) {
		return errReadChanged
	}
	return err
}

// covers reports whether a row, which may be nil, lies in one of the ranges.
func (set *readSet) covers(r row.Row) bool {
	return r != nil && slices.ContainsFunc(set.ranges, func(within func(row.Row) bool) bool { return within(r) })
}
