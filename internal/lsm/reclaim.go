package lsm

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/errs"
)

// Pebble's ordinary merges follow the size of its levels, so they free the space of deleted keys only while others are written. Its merges
// of files with many tombstones do not suit evicted state either: the reads of a few random keys yield such a file at every checkpoint, and
// Pebble would merge it with up to forty times its size. A Map with a Cache therefore merges a section (the keys that share their first
// Layout.Section bytes) when much of it is dead, that is, belongs to deleted keys.

const (
	// deadShare says that a section is merged once 1/deadShare of it is dead. The merge then writes at most twice what it frees.
	deadShare = 3
	// leastReclaimed is the least dead space that is worth a merge, in memtables of the Map.
	leastReclaimed = 4
	// mergedTables is the width of one merge, because Pebble's Close and its ordinary merges wait for it. Pebble widens it by the files of
	// level 0 that overlap, as it does for an ordinary merge.
	mergedTables = 64
	// Pebble counts the entries of a new file in the background. The pause of the reclaimer for that doubles between these bounds.
	firstPause, lastPause = 10 * time.Millisecond, 10 * time.Second
)

// reclaimer frees the space of deleted keys, in a goroutine that runs while a DB is open.
type reclaimer struct {
	db     *DB
	layout *Layout
	least  uint64
	// merges counts the sections that were merged. It outlives the reclaimer.
	merges *atomic.Int64
	wanted chan struct{}
	cancel context.CancelFunc
	done   chan struct{}
}

// startReclaimer returns nil for a Map without a Cache.
func (m *Map) startReclaimer() *reclaimer {
	if m.layout == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &reclaimer{db: m.db, layout: m.layout, least: uint64(leastReclaimed * m.memTable), merges: &m.reclaims,
		wanted: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(r.done)
		for {
			select {
			case <-ctx.Done():
				return
			case <-r.wanted:
				// A merge that fails loses nothing, and the next one tries again. A reader reports damage.
				_ = errs.Guard(func() error { return r.reclaim(ctx) })
			}
		}
	}()
	return r
}

// Reclaims counts the merges that have freed much space. The files of an earlier checkpoint keep that space taken.
func (m *Map) Reclaims() int64 { return m.reclaims.Load() }

// wake says that files with deletions may have been added. r may be nil.
func (r *reclaimer) wake() {
	if r == nil {
		return
	}
	select {
	case r.wanted <- struct{}{}:
	default:
	}
}

// stop waits for the goroutine. r may be nil.
func (r *reclaimer) stop() {
	if r != nil {
		r.cancel()
		r.db.StopWaiting()
		<-r.done
	}
}

// listTables returns the files once Pebble has counted their entries, or else after some time.
func (r *reclaimer) listTables() ([]pebble.SSTableInfo, error) {
	isUncounted := func(table pebble.SSTableInfo) bool { return table.TableStats.NumEntries == 0 }
	for pause := firstPause; ; pause *= 2 {
		levels, err := r.db.SSTables()
		tables := slices.Concat(levels...)
		if !slices.ContainsFunc(tables, isUncounted) || pause > lastPause || !r.db.sleep(pause) {
			return tables, err
		}
	}
}

// reclaim merges each section of which much is dead.
func (r *reclaimer) reclaim(ctx context.Context) error {
	all, err := r.listTables()
	if err != nil {
		return err
	}
	sections := map[string][]pebble.SSTableInfo{}
	for _, table := range all {
		name := string(r.layout.sectionOf(table.Smallest.UserKey))
		sections[name] = append(sections[name], table)
	}
	for _, tables := range sections {
		dead, total := estimateDead(tables)
		if dead < r.least || dead < total/deadShare {
			continue
		}
		if err := r.merge(ctx, tables); err != nil {
			return err
		}
		r.merges.Add(1)
	}
	return nil
}

// estimateDead returns about how many bytes of a section's files belong to deleted keys, and how many they have in all. It assumes that
// each tombstone deletes one value of the average size. Overwritten values are left to the ordinary merges, which bound their number.
func estimateDead(tables []pebble.SSTableInfo) (dead, total uint64) {
	var entries, tombstones uint64
	for _, table := range tables {
		total += table.Size
		dead += table.TableStats.RangeDeletionsBytesEstimate
		entries += table.TableStats.NumEntries
		tombstones += table.TableStats.NumDeletions
	}
	share := float64(tombstones) / float64(max(entries-tombstones, tombstones, 1))
	return dead + uint64(share*float64(total)), total
}

// merge moves the keys of some files into the last level, a range at a time.
func (r *reclaimer) merge(ctx context.Context, tables []pebble.SSTableInfo) error {
	var starts [][]byte
	var last []byte
	for _, table := range tables {
		starts = append(starts, table.Smallest.UserKey)
		if bytes.Compare(table.Largest.UserKey, last) > 0 {
			last = table.Largest.UserKey
		}
	}
	slices.SortFunc(starts, bytes.Compare)
	starts = slices.CompactFunc(starts, bytes.Equal)
	for i := 0; i < len(starts); i += mergedTables {
		end := append(slices.Clip(last), 0)
		if i+mergedTables < len(starts) {
			end = starts[i+mergedTables]
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := r.db.Compact(ctx, starts[i], end, false); err != nil {
			return err
		}
	}
	return nil
}
