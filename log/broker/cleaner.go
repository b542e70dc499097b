package broker

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/segment"
)

// This file has retention and DeleteRecords. Both advance a partition's start offset, by writing a startMoved event to the journal. The flusher,
// which owns the segment files, removes the segments below that offset at a later checkpoint.
//
// A pin (log.Log.Pin) is a Position after which its holder has yet to read the log, and no file is removed that a pin needs. A pin also keeps
// retention from advancing the start offset, unless the pin belongs to a backup. DeleteRecords advances the start offset regardless of pins.
//
// Broker.removableThrough computes from the pins the newest append whose records may be removed. A holder also needs the earlier records of the
// Kafka transactions that were open at its pin, so openTxnLog tracks when those transactions began.

// cleaner removes the records that topics no longer keep. It has its own goroutines, so producers never wait for it. Retention has a
// goroutine apart from compaction, because compaction may take hours, in which the disk would fill.
type cleaner struct {
	broker   *Broker
	interval time.Duration
	clock    clock.Clock
	// damaged has the partitions in which compaction has found corrupt data. They are not compacted again until the server restarts. A compaction
	// that fails for any other reason is retried.
	damaged map[log.Partition]bool
	// reported has the last error that was passed to Options.Uncompacted for each partition, so that the same error is not reported twice.
	reported map[log.Partition]string
	// fences has, by partition and producer id, the transaction marker that began the producer's current epoch. It carries these markers from one
	// compaction to the next, because compaction must keep them.
	fences  map[log.Partition]map[int64]lastWrite
	pruning pruneProgress
	lastEnd log.Position // the log's end at the last pass of retention
	passes  int          // the number of calls of shrinkJournal so far
}

// run calls pass after each c.interval, until ctx ends.
func (c *cleaner) run(ctx context.Context, pass func(context.Context) error) {
	for clock.Sleep(ctx, c.interval) {
		// The error is ignored. A pass that fails, as on a full disk or at shutdown, is either retried or reports its error by other means.
		_ = pass(ctx)
	}
}

// retentionPass applies retention once to the topics that are not compacted. It first releases the pins of backups that keep the log for too long
// or take too much space. On a cluster member it also forgets the aborted transactions whose records have expired and are not needed by the
// member's own readers.
func (c *cleaner) retentionPass(ctx context.Context) error {
	c.broker.openTxns.note(c.broker.durable.openTxnsNow(), c.broker.pins.of(log.CatalogTopicID).sequence())
	c.broker.enforceHoldLimits()
	if c.broker.member != nil {
		c.dropExpiredAborted()
	}
	if c.hasManyOpenFiles() || c.isIdleWithBacklog() {
		c.broker.requestCheckpoint()
	}
	return c.applyRetention(ctx, ofUncompactedTopics)
}

// compactionPass applies retention and compaction once to every compacted topic. As in Kafka, retention of these topics runs between two
// compactions, because it would invalidate a compaction in progress. The pass then forgets the aborted transactions that have no record left, and
// prunes the appends that have no record left from the commit index.
func (c *cleaner) compactionPass(ctx context.Context) error {
	if err := c.applyRetention(ctx, ofCompactedTopics); err != nil {
		return err
	}
	if err := c.compact(ctx); err != nil {
		return err
	}
	if err := c.dropCompactedAborted(); err != nil {
		return err
	}
	return c.pruneCommitIndex(ctx)
}

// isIdleWithBacklog reports whether nothing was appended since its previous call, and a restart would have to replay at least the size of one
// journal file. The caller then takes a checkpoint, which shortens that replay.
func (c *cleaner) isIdleWithBacklog() bool {
	last := c.lastEnd
	c.lastEnd = c.broker.durable.end()
	return c.lastEnd == last && c.broker.replayBacklog.Load() >= int64(c.broker.opts.JournalFileSize)
}

// These constants name the two values of applyRetention's parameter compacted, which selects the topics to process.
const ofCompactedTopics, ofUncompactedTopics = true, false

// applyRetention advances the start offsets of partitions past the segments that exceed retention. It handles either the compacted topics or the
// others.
func (c *cleaner) applyRetention(ctx context.Context, compacted bool) error {
	defer func() { // A checkpoint deletes the expired files. It is requested after an error too, because the error may be a full disk.
		if c.hasRemovableFiles() {
			c.broker.requestCheckpoint()
		}
	}()
	if !compacted {
		c.sealForRetention(ctx)
	}
	leader := c.broker.leaderHandle()
	if leader == nil {
		return nil // Only the leader moves start offsets, and a follower applies those moves.
	}
	var moves []event
	now := c.clock.Now()
	history := c.broker.History()
	for _, t := range c.broker.Topics() {
		deletes, compacts := t.Cleanup()
		// Options.Cut removes the old segments that the server does not need, regardless of the topic's cleanup.policy.
		mayLoseSegments := deletes || c.broker.opts.Cut != nil
		if !mayLoseSegments || compacts != compacted || t.ID == log.CatalogTopicID {
			continue
		}
		// kept is the sequence of the newest append that may expire. The pins of backups do not count, because they keep only the files.
		kept := c.broker.removableBehind(c.broker.pins.lowest(pinScope{topic: t.ID, withoutBackups: true}))
		expired := c.broker.expiryFunc(&t, now, &history, kept)
		for i := range t.Partitions {
			p := log.Partition{Topic: t.ID, Index: i}
			// A partition keeps its start if no segment has expired (-1), or if Options.BeforeRemoval refuses the removal.
			if start := c.broker.newStart(ctx, p, expired); start >= 0 && c.broker.beforeRemoval(ctx, p, start) == nil {
				c.broker.copyAbortedToKeyIndex(p, start)
				moves = append(moves, startMoved{p, start})
			}
		}
	}
	return leader.commitEvents(ctx, func(s *state) ([]event, error) {
		// A move is left out if its partition was dropped meanwhile, or already starts at that offset or later.
		return slices.DeleteFunc(moves, func(m event) bool {
			move := m.(startMoved)
			p := s.partitions[move.partition]
			return p == nil || p.start >= move.start
		}), nil
	})
}

// minSegmentAge is the least age at which a segment is closed for retention, so that a very short retention.ms does not create many files.
const minSegmentAge = time.Minute

// sealForRetention closes each active segment that is as old as its topic's retention.ms. A segment expires only as a whole, so an active segment
// would otherwise keep its expired records until it is full.
func (c *cleaner) sealForRetention(ctx context.Context) {
	for _, t := range c.broker.Topics() {
		retention := t.Number("retention.ms")
		if deletes, _ := t.Cleanup(); !deletes || retention < 0 || retention >= t.Number("segment.ms") {
			continue
		}
		for i := range t.Partitions {
			if store := c.broker.durable.store(log.Partition{Topic: t.ID, Index: i}); store != nil {
				_ = c.seal(ctx, store, max(retention, minSegmentAge.Milliseconds())) // After an error, the next retention pass tries again.
			}
		}
	}
}

// newStart returns the offset below which a partition's segments have expired, or -1 if none has. It judges by the timestamps of the records
// themselves, because a batch header may claim a wrong maximum timestamp.
func (b *Broker) newStart(ctx context.Context, p log.Partition, expired func([]segment.Info) int64) int64 {
	store := b.durable.store(p)
	bounds, err := b.Bounds(p)
	if store == nil || err != nil {
		return -1 // The partition has no segments, or was dropped.
	}
	stable := func() []segment.Info {
		infos, _ := store.Segments()
		if i := slices.IndexFunc(infos, func(s segment.Info) bool { return s.Next > bounds.Stable }); i >= 0 {
			return infos[:i] // segment i may have records of an open transaction
		}
		return infos
	}
	infos := stable()
	start := expired(infos)
	// The records' own timestamps are read only in the segments that seem expired by their batch headers. If any were read, expiration is computed
	// again, because those timestamps may be newer than the headers claim.
	switch read, err := b.surveySegments(ctx, p, store, infos, start); {
	case err != nil:
		return -1 // The next retention pass reads the remaining timestamps.
	case read:
		return min(start, expired(stable()))
	}
	return start
}

func (b *Broker) beforeRemoval(ctx context.Context, p log.Partition, below int64) error {
	if b.opts.BeforeRemoval == nil {
		return nil
	}
	return b.opts.BeforeRemoval(ctx, p, below)
}

// RetentionMS returns the retention.ms that is in force for a topic. It is -1 (unlimited) if the topic sets none and Options.Keeps exempts it from
// the default.
func (b *Broker) RetentionMS(t *log.Topic) int64 { return b.retention(t, "retention.ms") }

// Keeps reports whether Options.Keeps exempts a topic from the defaults of retention.ms and retention.bytes.
func (b *Broker) Keeps(id log.TopicID) bool { return b.opts.Keeps != nil && b.opts.Keeps(id) }

// retention returns a topic's retention.ms or retention.bytes, as name selects. It returns -1 (unlimited) if the topic does not set the value and
// Options.Keeps exempts it from the default.
func (b *Broker) retention(t *log.Topic, name string) int64 {
	if _, stated := t.Config[name]; !stated && b.Keeps(t.ID) {
		return -1
	}
	return t.Number(name)
}

// firstRetainedOffset returns the first offset that a partition keeps under the limits age (retention.ms) and size (retention.bytes), or -1 if it
// keeps all segments. A segment also stays if it has an append whose sequence is above the parameter kept. The function follows Kafka's
// UnifiedLog.deleteOldSegments.
func (b *Broker) firstRetainedOffset(age, size int64, infos []segment.Info, now time.Time, kept uint64) int64 {
	excess := int64(0)
	if size >= 0 {
		for _, s := range infos {
			excess += s.Size
		}
		excess -= size
	}
	start := int64(-1)
	for _, s := range infos {
		isTooOld := age >= 0 && now.UnixMilli()-b.newestTime(&s) > age
		isOverSize := size >= 0 && excess >= s.Size
		isExpired := isTooOld || isOverSize
		if s.Last > kept || !isExpired {
			break
		}
		excess -= s.Size
		start = s.Next
	}
	return start
}

// hasRemovableFiles reports whether a checkpoint could remove files: those of a dropped topic, or segments wholly below their partition's start.
func (c *cleaner) hasRemovableFiles() bool {
	d := c.broker.durable
	starts := c.broker.removableBelow()
	// oldest has, by topic, the sequence of the last append of the oldest segment that ends at or below its partition's start offset.
	oldest := map[log.TopicID]uint64{}
	d.mu.RLock()
	dropped := slices.Clone(d.mu.state.dropped)
	for p, v := range d.mu.partitions {
		if v.store == nil || starts[p] == 0 {
			continue
		}
		if infos, _ := v.store.Segments(); len(infos) > 0 && infos[0].Next <= starts[p] {
			oldest[p.Topic] = min(infos[0].Last, cmp.Or(oldest[p.Topic], math.MaxUint64))
		}
	}
	d.mu.RUnlock()
	for topic, last := range oldest {
		if last <= c.broker.removableThrough(topic) {
			return true
		}
	}
	return slices.ContainsFunc(dropped, c.broker.pins.havePassed)
}

// hasManyOpenFiles reports whether segments use so many file descriptors that the process may soon run out.
func (c *cleaner) hasManyOpenFiles() bool {
	open := 0
	// The files are counted without holding durable.mu, because s.Open blocks while a file is being synced.
	for _, s := range c.broker.durable.stores() {
		open += s.Open()
	}
	return open > c.broker.opts.openFiles
}

// havePassed reports whether the files of a dropped topic may go, because none of its pins precedes the drop.
func (p *pins) havePassed(d droppedTopic) bool { return d.at.Sequence <= p.of(d.topic.ID).sequence() }

// removableThrough returns the sequence of the newest append whose records a topic may lose, because no holder of a pin (log.Log.Pin) still needs
// them. That may lie before the lowest pin: a Kafka transaction's records take effect when it commits, so the holder needs the transactions that
// were open at its pin.
func (b *Broker) removableThrough(topic log.TopicID) uint64 {
	return b.removableBehind(b.pins.of(topic))
}

// removableBehind is settledAt for a pin, and math.MaxUint64 if there is none.
func (b *Broker) removableBehind(p pin) uint64 {
	if p.holder == "" {
		return math.MaxUint64
	}
	return b.settledAt(p.at)
}

// settledAt returns the sequence of the newest append that a reader of the log does not need once it has read through the Position at. The result
// is below that Position if a Kafka transaction was open there, because the reader needs the transaction's records when it commits.
func (b *Broker) settledAt(at log.Position) uint64 {
	kept := at.Sequence
	b.durable.mu.RLock()
	// A restore clears the transactional ids. If the pin precedes a restore, transactions may have been open at it even though no id is known.
	txns := len(b.durable.mu.state.txns) > 0 || at.Epoch < b.durable.mu.state.epoch
	b.durable.mu.RUnlock()
	// Without transactions, the reader needs nothing at or before its pin. A pin at sequence 0 keeps the whole log anyway.
	if !txns || kept == 0 {
		return kept
	}
	open, known := b.openTxns.at(kept)
	if !known { // The pin is older than this process's record of open transactions, so the longest possible transaction is assumed to be open.
		e, err := b.headerOf(kept)
		if err != nil {
			return 0
		}
		open = openTxns{sequence: kept, oldest: e.Time.Add(-b.Properties().LongestTxn())}
	}
	// If no transaction was open, the appends through open.sequence may go. Otherwise those since the oldest transaction began must stay.
	if open.oldest.IsZero() {
		return open.sequence
	}
	before, err := b.PositionAt(open.oldest)
	if err != nil {
		return 0
	}
	return min(before.Sequence, open.sequence)
}

// openTxns describes the Kafka transactions that were open after the append with a given sequence. oldest is the start time of the oldest of them,
// or zero if none was open.
type openTxns struct {
	sequence uint64
	oldest   time.Time
}

// openTxnLog is a series of samples, one for each retention pass, of when the oldest open Kafka transaction began. Retention uses it to keep the
// records of the transactions that were open at a reader's pinned Position. The samples go back to the lowest pin.
type openTxnLog struct {
	mu    sync.Mutex
	noted []openTxns
}

// at returns the last sample taken at or before the append with the given sequence. Any transaction that was open at that append was either open in
// the sample too, or began after the sample was taken.
func (l *openTxnLog) at(sequence uint64) (_ openTxns, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.before(sequence)
	if i < 0 {
		return openTxns{}, false
	}
	return l.noted[i], true
}

// before returns the index of the last sample taken at or before the append with the given sequence, or -1 if there is none.
func (l *openTxnLog) before(sequence uint64) int {
	return sort.Search(len(l.noted), func(i int) bool { return l.noted[i].sequence > sequence }) - 1
}

// note adds the sample now. pinned is the sequence of the lowest pin. The last sample at or before it stays, and all older samples are dropped.
func (l *openTxnLog) note(now openTxns, pinned uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// If nothing was appended since the last sample, the new sample replaces it.
	if i := l.before(now.sequence); i >= 0 && l.noted[i].sequence == now.sequence {
		l.noted = l.noted[:i]
	}
	l.noted = append(l.noted, now)
	l.noted = slices.Delete(l.noted, 0, max(0, l.before(pinned)))
}

// openTxnsNow returns the sequence of the last durable append, and the start time of the oldest Kafka transaction that is open after it.
func (d *durable) openTxnsNow() openTxns {
	d.mu.RLock()
	defer d.mu.RUnlock()
	now := openTxns{sequence: d.mu.state.sequence}
	for _, t := range d.mu.state.txns {
		if t.status != log.TxnOngoing {
			continue
		}
		// txn.begin may set a transaction's start time a few nanoseconds ahead of the log's time, to keep start times distinct. Subtracting one
		// second allows for that.
		if began := unixNano(t.started).Add(-time.Second); now.oldest.IsZero() || began.Before(now.oldest) {
			now.oldest = began
		}
	}
	return now
}

// headerOf returns an Entry that has the commit time and the SQL transaction id of the durable append with the given sequence. Its other fields may
// be unset.
func (b *Broker) headerOf(sequence uint64) (log.Entry, error) {
	d := b.durable
	d.mu.RLock()
	if n := len(d.mu.tail); n > 0 && sequence >= d.mu.tail[0].entry.Position.Sequence {
		defer d.mu.RUnlock()
		return d.mu.tail[min(int(sequence-d.mu.tail[0].entry.Position.Sequence), n-1)].entry, nil
	}
	d.mu.RUnlock()
	got, err := b.commits.Read(sequence, 1)
	if err != nil || len(got) == 0 {
		return log.Entry{}, errs.New(errs.NotFound, "%w: append %d is not kept: %w", log.ErrHistoryRemoved, sequence, err)
	}
	return log.Entry{Time: got[0].Time, Txn: got[0].Txn}, nil
}

// commitEvents calls decide with the sequencer's state, queues the state changes (events) that it returns, and waits until they are durable.
func (b *Broker) commitEvents(ctx context.Context, decide func(s *state) ([]event, error)) error {
	ticket, err := b.sequencer.change(b.leadership, decide)
	if err != nil {
		return err
	}
	return ticket.Wait(ctx)
}

// DeleteRecords removes the records of a partition before an offset, or all durable records if before is -1. It returns the partition's start
// offset. A segment leaves the disk once it lies wholly below the start and no pin keeps it. Errors: ErrUnknownPartition,
// ErrOffsetOutOfRange, Denied (the catalog).
func (b *Broker) DeleteRecords(ctx context.Context, p log.Partition, before int64) (start int64, err error) {
	bounds, err := b.Bounds(p)
	switch {
	case err != nil:
		return -1, err
	case p.Topic == log.CatalogTopicID:
		return -1, errs.New(errs.Denied, "records of topic %s cannot be deleted", log.CatalogTopic)
	case before == -1:
		before = bounds.End
	case before < 0 || before > bounds.End:
		return -1, errs.New(errs.NotFound, "%w: offset %d of %s partition %d, which has offsets %d to %d",
			log.ErrOffsetOutOfRange, before, p.Topic, p.Index, bounds.Start, bounds.End)
	}
	if before > bounds.Start {
		if err := b.beforeRemoval(ctx, p, before); err != nil {
			return -1, err
		}
		b.copyAbortedToKeyIndex(p, before)
		err = b.commitEvents(ctx, func(s *state) ([]event, error) {
			if s.partitions[p] == nil {
				return nil, admission.UnknownPartition(p)
			}
			return []event{startMoved{p, before}}, nil
		})
	}
	if err == nil {
		bounds, err = b.Bounds(p)
	}
	if err != nil {
		return -1, err
	}
	return bounds.Start, nil
}
