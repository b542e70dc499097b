package broker

import (
	"errors"
	iofs "io/fs"
	"slices"
	"syscall"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/aborted"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/keys"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
)

// This file checks the files of a stopped log for damage. It starts from the newest snapshot of the log's state, and reads the segments,
// the commit index (which lists the offsets that each append wrote), the journal and the key index. Beside checksums, it verifies that the
// commit index and the lists of aborted transactions agree with the segments.

// Report is what Check found.
type Report struct {
	// End is the Position of the newest append.
	End log.Position
	// Appends is how many appends were read from the commit index. Partitions and Bytes say how much was read from segments.
	Appends    uint64
	Partitions int
	Bytes      int64
	// JournalEntries is how many entries recovery would replay.
	JournalEntries int
	// Aborted is the number of aborted transactions in the partitions' indexes on disk.
	Aborted int
	// Faults are errs.Corrupt errors, each with its file and the range of bytes.
	Faults []error
}

// readOnlyFS opens every file read-only, even for callers that ask to write, so that Check works on a read-only volume.
type readOnlyFS struct{ vfs.FS }

func (u readOnlyFS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	return u.Open(name, options...)
}

// Check reads every file of the log in opts.Dir and reports all damage with its exact place. It changes nothing, and no process may have the
// log open. It returns an error only if the check could not run.
func Check(opts Options) (Report, error) {
	if err := opts.Validate(); err != nil {
		return Report{}, err
	}
	opts = opts.withDefaults()
	opts.FS = readOnlyFS{opts.FS}
	dirs := opts.directories()
	if err := Exists(opts); err != nil {
		return Report{}, err
	}
	lock, err := takeLock(opts.FS, dirs)
	if err == nil {
		defer lock.Close()
	} else if !errors.Is(err, syscall.EROFS) { // The check runs without the lock on a read-only volume, where no process can write.
		return Report{}, err
	}
	var r Report
	r.check(opts, dirs)
	return r, nil
}

func (r *Report) addFault(err error) { r.Faults = append(r.Faults, err) }

func (r *Report) check(opts Options, dirs directories) {
	snap, err := loadSnapshot(opts.FS, dirs.state)
	// A missing state directory is not damage in itself. checkJournal then verifies that the journal is complete.
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		r.addFault(err)
		return
	}
	if snap == nil {
		snap = &snapshot{state: newState()}
	}
	r.End = log.Position{Epoch: snap.state.epochAt(snap.state.sequence), Sequence: snap.state.sequence}
	stores := r.checkSegments(opts, dirs, snap)
	r.checkCommits(opts, dirs, snap, stores)
	r.checkJournal(opts, dirs, snap)
	if _, err := opts.FS.Stat(dirs.keys); err == nil {
		r.checkKeys(opts, dirs)
	}
	for _, s := range stores {
		s.Close()
	}
}

func (r *Report) checkSegments(opts Options, dirs directories, snap *snapshot) map[log.Partition]*segment.Store {
	stores := map[log.Partition]*segment.Store{}
	for p, st := range snap.segments {
		store, err := segment.Open(opts.segments(dirs, p), st)
		if err != nil {
			r.addFault(err)
			continue
		}
		stores[p] = store
		r.Partitions++
		for _, one := range st.Segments {
			r.Bytes += one.Size
		}
		r.checkStore(store, p)
	}
	return stores
}

// checkStore reads a whole partition, and checks that its index of aborted transactions has an entry for each abort marker. It skips the markers
// before the oldest entry, because the index drops a transaction once its records are gone.
func (r *Report) checkStore(store *segment.Store, p log.Partition) {
	var ends []int64
	store.Aborted().Check(r.addFault, func(t aborted.Txn) {
		r.Aborted++
		ends = append(ends, t.Last)
	})
	// After any fault, the offsets collected above may be incomplete, so the abort markers are not compared with them.
	isIntact := len(r.Faults) == 0
	store.Check(r.addFault, func(b record.Batch) {
		if !isIntact || len(ends) == 0 || b.BaseOffset < ends[0] {
			return
		}
		if _, commit, ok := record.Marker(b, p); !ok || commit {
			return
		}
		if _, found := slices.BinarySearch(ends, b.BaseOffset); !found {
			r.addFault(errs.New(errs.Corrupt, "%s partition %d: the transaction that offset %d aborts is not among the aborted ones", p.Topic, p.Index, b.BaseOffset))
		}
	})
}

// checkCommits verifies the commit index, which lists the offsets that each append wrote. The offsets of each partition must be consecutive, and
// must end where its segments end.
func (r *Report) checkCommits(opts Options, dirs directories, snap *snapshot, stores map[log.Partition]*segment.Store) {
	index, err := commits.Open(opts.commits(dirs), snap.commits)
	if err != nil {
		r.addFault(err)
		return
	}
	defer index.Close()
	next := map[log.Partition]int64{}     // the offset after each partition's last append so far
	through := map[log.Partition]uint64{} // the sequence of each partition's last append so far
	thinned := uint64(0)                  // the sequence of the newest append so far that was pruned from the index
	var last commits.Commit
	index.Check(r.addFault, func(c commits.Commit) {
		r.Appends++
		if last.Position.Sequence != 0 && (c.Time.Before(last.Time) || c.Index < last.Index) {
			r.addFault(errs.New(errs.Corrupt, "commit index: append %v is earlier than the one before", c.Position))
		}
		last = c
		if c.Thinned {
			thinned = c.Position.Sequence
		}
		// Restored appends may have gaps between their offsets, if they come from a Kafka cluster, or from the backup of a log whose
		// records were partly removed.
		restored := c.Position.Epoch < snap.state.epoch
		for _, ref := range c.Refs {
			at, seen := next[ref.Partition]
			// A gap in the offsets is not damage either if some append after the partition's previous append was pruned from the index.
			isUnexplainedGap := ref.Base > at && thinned < through[ref.Partition] && !restored
			if seen && (ref.Base < at || isUnexplainedGap) {
				r.addFault(errs.New(errs.Corrupt, "commit index: append %v writes offset %d of %s partition %d, which ends at %d",
					c.Position, ref.Base, ref.Partition.Topic, ref.Partition.Index, at))
			}
			next[ref.Partition], through[ref.Partition] = ref.Base+int64(ref.Records), c.Position.Sequence
		}
	})
	for p, store := range stores {
		at, seen := next[p]
		if !seen {
			continue
		}
		hasLastAppend := thinned < through[p] // No later append was pruned, so the index has the partition's last append.
		if at > store.End() || (at < store.End() && hasLastAppend) {
			r.addFault(errs.New(errs.Corrupt, "commit index: %s partition %d ends at offset %d, its segments at %d", p.Topic, p.Index, at, store.End()))
		}
	}
	if _, end := index.Bounds(); r.Appends > 0 && end != snap.state.sequence+1 {
		r.addFault(errs.New(errs.Corrupt, "commit index ends at append %d, want %d", end-1, snap.state.sequence))
	}
}

// checkKeys verifies the index of record keys. Damage there loses no records, and Open rebuilds the index from them.
func (r *Report) checkKeys(opts Options, dirs directories) {
	x, err := keys.Open(keys.Options{FS: opts.FS, Dir: dirs.keys, ReadOnly: true})
	if err == nil {
		err = x.Check()
		if cerr := x.Close(); err == nil {
			err = cerr
		}
	}
	if err != nil {
		r.addFault(err)
	}
}

func (r *Report) checkJournal(opts Options, dirs directories, snap *snapshot) {
	names, err := opts.FS.List(dirs.journal)
	if err != nil || len(names) == 0 {
		// A log without a journal is valid only if it is new: it has neither a snapshot (number is 0) nor partitions.
		if snap.number > 0 {
			r.addFault(errs.New(errs.Corrupt, "journal %s is missing", dirs.journal))
		} else if err := checkNoPartitions(opts.FS, dirs); err != nil {
			r.addFault(err)
		}
		return
	}
	var d entryDecoder
	_, err = journal.Verify(journal.Options{FS: opts.FS, Dir: dirs.journal}, snap.journal, opts.withResolvedReferences(func(je journal.Entry) error {
		r.JournalEntries++
		return d.decode(je.Term, je.Index, je.Payload, func(it *item) error {
			if it.isAppend() {
				r.End = it.entry.Position
			}
			return nil
		})
	}))
	if err != nil {
		r.addFault(err)
	}
}
