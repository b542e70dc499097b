package broker

import (
	"context"
	"iter"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/journal"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

// A restore builds a log from the appends of a backup, either from nothing or on top of a copy of a log's files. It writes the appends
// straight to the segments and the commit index, without the journal. It then begins a new epoch, the first half of a Position, so that new
// appends are not confused with those that the original log made after the restored moment.

// restoredProducerGap is how many producer ids are skipped after the highest one in the restored records. Ids that had been allocated without
// being used in a record must not be allocated again.
const restoredProducerGap = 1 << 20

// Restore builds a new log in opts.Dir from the appends of a backup, and returns the last Position restored. entries must yield them in their
// original order, as ReadFrom returned them. They keep their Positions, offsets, times, terms and indexes. Later appends are in the next epoch,
// with a higher leader epoch.
//
// The first entry may have any Position, and the history before it counts as removed. From there on, sequences must have no gaps. An interrupted
// restore leaves a directory that Open refuses. Errors: Exists (there is a log), Invalid (entries that do not follow each other), and any error
// that entries yields.
func Restore(ctx context.Context, opts Options, entries iter.Seq2[log.Entry, error]) (end log.Position, err error) {
	return RestoreOnto(ctx, opts, Base{}, entries)
}

// Base is the input of a restore other than the backup's appends: the files to start from, and the state that appends do not record.
type Base struct {
	// Installed is set if the directory already holds a copy of a log's files (Broker.Link). The restored appends then follow those in the copy.
	Installed bool
	// Omitted has, for each partition whose oldest segments were left out of the copied files, the offset at which those segments end. That offset
	// becomes the partition's start.
	Omitted []log.StartMove
	// Whole is true for the partitions whose start offset is 0 even if their first restored batch begins higher. Any other partition starts at its
	// first restored batch.
	Whole map[log.Partition]bool
	// History is the log's history as of the restored moment. It supplies the properties and the partitions' start offsets.
	History log.History
	// Pins are the only pins of the new log.
	Pins map[string]log.Position
}

// RestoreOnto is like Restore, but also takes a Base, which may supply a copy of a log's files for the entries to continue.
func RestoreOnto(ctx context.Context, opts Options, base Base, entries iter.Seq2[log.Entry, error]) (end log.Position, err error) {
	if err := opts.Validate(); err != nil {
		return end, err
	}
	opts = opts.withDefaults()
	dirs := opts.directories()
	lock, err := createAndLockDirs(opts.FS, dirs)
	if err != nil {
		return end, err
	}
	defer lock.Close()
	snap, err := base.load(opts, dirs)
	if err != nil {
		return end, err
	}
	for _, m := range base.Omitted {
		snap.leaveOut(m)
		base.History.NoteMove(m)
	}
	b := assemble(opts, dirs, snap.state, map[string]log.Position{})
	for holder, at := range base.Pins {
		b.pins.set(holder, at)
	}
	b.flusher.snapshotNumber = snap.number
	defer b.closeFiles()
	if err := b.openFiles(snap); err != nil {
		return end, err
	}
	// snap.journal.Index is the index of the next journal entry, or 0 in an empty snapshot. r.index is the index before it.
	r := restorer{broker: b, startsAtZero: base.Whole, begun: snap.state.sequence > 0, index: max(snap.journal.Index, 1) - 1, producerIDs: snap.state.producerIDs}
	for e, err := range entries {
		if err == nil {
			err = ctx.Err()
		}
		if err == nil {
			err = r.add(e)
		}
		if err != nil {
			return end, err
		}
	}
	return r.finish(base.History, journal.Place{})
}

// load returns the snapshot from which a restore starts: that of the installed files, or an empty one. Without installed files, the directory must
// not hold a log.
func (base *Base) load(opts Options, dirs directories) (*snapshot, error) {
	if base.Installed {
		snap, err := loadSnapshot(opts.FS, dirs.state)
		if snap == nil && err == nil {
			err = errs.New(errs.Corrupt, "restore: the snapshot in %s has no state of the log", opts.Dir)
		}
		return snap, err
	}
	for _, dir := range []string{dirs.state, dirs.journal, dirs.partitions, dirs.commits} {
		if names, err := opts.FS.List(dir); err != nil || len(names) > 0 {
			return nil, errs.New(errs.Exists, "there is a log in %s: restore into a new directory", opts.Dir)
		}
	}
	return &snapshot{state: newState()}, nil
}

// restorer applies the entries of a restore directly to the durable state and the flusher, without the sequencer or the journal.
type restorer struct {
	broker       *Broker
	startsAtZero map[log.Partition]bool
	begun        bool   // the log has an append, which the next entry must continue
	index        uint64 // the highest journal index so far
	producerIDs  int64  // above every producer id so far
}

// add checks that an append from the backup continues the log, and writes it to the state, the segments and the commit index.
func (r *restorer) add(e log.Entry) error {
	s := r.broker.durable.mu.state
	p := e.Position
	switch {
	case !r.begun:
		if p.Epoch == 0 || p.Sequence == 0 {
			return errs.New(errs.Invalid, "restore: %v is not the position of an append", p)
		}
		r.begun = true
		// The log's history begins with this append, so the state is set to just before it.
		s.epoch, s.epochs, s.sequence = p.Epoch, []epochStart{{p.Epoch, p.Sequence}}, p.Sequence-1
	case p.Sequence != s.sequence+1 || p.Epoch < s.epoch:
		return errs.New(errs.Invalid, "restore: append %v follows %d/%d", p, s.epoch, s.sequence)
	case p.Epoch > s.epoch:
		s.abandonTxns() // A new epoch means that the original log was itself restored here, which aborted its open transactions.
		r.broker.flusher.touchAborted()
		s.epoch = p.Epoch
		s.epochs = append(s.epochs, epochStart{p.Epoch, p.Sequence})
	}
	if e.Time.UnixNano() < s.time {
		return errs.New(errs.Invalid, "restore: append %v is at %v, earlier than the one before", p, e.Time)
	}
	s.term, r.index = max(s.term, e.Term), max(r.index, e.Index)
	e.Batches = slices.Clone(e.Batches) // The slice is copied, because inspectBatch overwrites the field Records of its elements.
	it := &item{entry: e, parts: make([]batchInfo, len(e.Batches)), restored: true}
	for i := range e.Batches {
		if err := r.checkBatch(it, i); err != nil {
			return errs.New(errs.KindOf(err), "restore: append %v: %w", p, err)
		}
	}
	if err := r.checkPartitions(it); err != nil {
		return errs.New(errs.KindOf(err), "restore: append %v: %w", p, err)
	}
	s.apply(it)
	return r.broker.flusher.addCopy(it)
}

// checkBatch parses batch i of a restored append, and checks that its records lie within the offsets that the append declares for it.
func (r *restorer) checkBatch(it *item, i int) error {
	// taken is the number of offsets that the append declares. It is saved, because inspectBatch replaces it with the number that it finds.
	taken := it.entry.Batches[i].Records
	if err := it.inspectBatch(i, record.Parse, skipValidation); err != nil {
		return err
	}
	pb := &it.entry.Batches[i]
	first, err := record.ParseHeader(pb.Batch)
	if err != nil {
		return err
	}
	// The records may span fewer offsets than the append declares, because compaction may have removed records or whole record batches.
	if end := first.BaseOffset + int64(pb.Records); first.BaseOffset < pb.BaseOffset || end > pb.BaseOffset+int64(taken) {
		return errs.New(errs.Invalid, "batches of offsets %d to %d are declared to be at %d", first.BaseOffset, end, pb.BaseOffset)
	}
	pb.Records = taken
	if id := it.parts[i].producer.id &^ log.BulkProducer; id >= r.producerIDs {
		r.producerIDs = id + 1
	}
	return nil
}

// checkPartitions checks that the batches fit their partitions, including those of topics that the same append creates.
func (r *restorer) checkPartitions(it *item) error {
	s := r.broker.durable.mu.state
	o := topics.Overlay{Set: s.topics}
	for i := range it.topics {
		if err := o.Check(&it.topics[i]); err != nil {
			return err
		}
	}
	seen := map[log.Partition]bool{}
	for i := range it.entry.Batches {
		pb := &it.entry.Batches[i]
		if seen[pb.Partition] { // Only the append's first batch for a partition can set that partition's start offset.
			continue
		}
		seen[pb.Partition] = true
		if !o.Exists(pb.Partition) {
			return admission.UnknownPartition(pb.Partition)
		}
		ps := s.partitions[pb.Partition]
		switch {
		// The same append creates the partition, so there is no earlier offset to compare with.
		case ps == nil:
		// In this case and the next, the partition is still empty, and this is its first restored batch.
		case ps.next == 0 && ps.start == 0 && r.startsAtZero[pb.Partition]:
			it.parts[i].fromZero = true
		case ps.next == 0 && ps.start == 0:
			ps.start, ps.clean = pb.BaseOffset, pb.BaseOffset // the partition starts at its first restored batch
		case pb.BaseOffset < ps.next:
			return errs.New(errs.Invalid, "offset %d of %s partition %d, which ends at %d", pb.BaseOffset, pb.Partition.Topic, pb.Partition.Index, ps.next)
		}
	}
	return nil
}

// finish completes a restore, and returns the Position of the last restored append. It begins the next epoch, applies the properties and start
// offsets in h, and makes everything durable. The parameter from is the place at which an existing journal continues, or zero to create a journal.
func (r *restorer) finish(h log.History, from journal.Place) (log.Position, error) {
	b, s := r.broker, r.broker.durable.mu.state
	end := b.durable.end()
	s.epoch++
	s.term++
	s.epochs = append(s.epochs, epochStart{s.epoch, s.sequence + 1})
	s.producerIDs = r.producerIDs + restoredProducerGap
	s.abandonTxns()
	// All transactional ids are forgotten, because a backup's appends do not record how the ids changed after the copied files were taken.
	clear(s.txns)
	clear(s.txnOf)
	for _, m := range h.Moves {
		b.copyAbortedToKeyIndex(m.Partition, m.Start)
		startMoved{m.Partition, m.Start}.move(s)
	}
	s.setProperties(new(log.Properties).With(h.Properties))
	// The state keeps the properties' values in s.properties only, and not in its history.
	s.history, s.history.Properties = h, nil
	// The transactions that were aborted above are only in memory. touchAborted makes the flush write them to their indexes on disk.
	b.flusher.touchAborted()
	if _, err := b.flusher.flush(); err != nil {
		return log.Position{}, err
	}
	b.durable.mu.flushed = s.sequence
	var err error
	// No entry follows the place from, so the function that would replay entries does nothing.
	b.journal, err = journal.Open(journal.Options{FS: b.opts.FS, Dir: b.dirs.journal, FileSize: b.opts.JournalFileSize, FirstIndex: r.index + 1, Spares: spareFiles},
		from, func(journal.Entry) error { return nil })
	if err != nil {
		return log.Position{}, err
	}
	if err := b.flusher.save(b.freezeCheckpoint()); err != nil {
		return log.Position{}, err
	}
	return end, nil
}
