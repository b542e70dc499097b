package broker

import (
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

// cleaner gives up what topics no longer keep. It has goroutines of its own, so that producers never wait for it: it
// decides, the journal makes the decision durable, and files go at the next checkpoint. One is for retention alone: compaction may
// take hours, in which the disk would fill.
type cleaner struct {
	broker *Broker
	every  time.Duration
	clock  clock.Clock
	// damaged are partitions whose compaction has met damage: they are left as they are until the next start. What else fails
	// is tried again.
	damaged map[log.Partition]bool
	// told are the partitions that Options.Uncompacted has been told of, and what it was told.
	told map[log.Partition]string
	// fences are the markers, met in the rounds before, that began the present epoch of their producer.
	fences  map[log.Partition]map[int64]lastWrite
	thinner thinner
	seen    log.Position // the log's end at the last pass of retention
	passes  int          // of shrinkJournal
}

// run makes a pass at each interval.
func (c *cleaner) run(ctx context.Context, pass func(context.Context) error) {
	for clock.Sleep(ctx, c.every) {
		// What ends it now (a full disk, the log's end) is tried again or reported elsewhere.
		_ = pass(ctx)
	}
}

// retention looks once at every partition that is not compacted.
func (c *cleaner) retention(ctx context.Context) error {
	c.broker.openTxns.note(c.broker.durable.openTxnsNow(), c.broker.pins.kept())
	c.broker.boundHolds()
	if c.broker.member != nil {
		c.forgetPassed()
	}
	if c.crowded() || c.quiet() {
		c.broker.requestCheckpoint()
	}
	return c.retain(ctx, false)
}

// compaction looks once at every partition that is. What retention takes of them goes between two rounds, as in Kafka: it would cut
// short one that goes on.
func (c *cleaner) compaction(ctx context.Context) error {
	if err := c.retain(ctx, true); err != nil {
		return err
	}
	if err := c.compact(ctx); err != nil {
		return err
	}
	if err := c.forget(); err != nil {
		return err
	}
	return c.thin(ctx)
}

// quiet reports whether nothing has come since the last pass, and a restart would have work that can be done now.
func (c *cleaner) quiet() bool {
	last := c.seen
	c.seen = c.broker.durable.end()
	return c.seen == last && c.broker.unsaved.Load() >= int64(c.broker.opts.JournalFileSize)
}

// retain moves the starts of the partitions, compacted or not, whose oldest segments are too old or too many.
func (c *cleaner) retain(ctx context.Context, compacted bool) error {
	defer func() { // whatever could not be done: a full disk needs it most
		if c.retirable() {
			c.broker.requestCheckpoint()
		}
	}()
	if !compacted {
		c.sealForRetention(ctx)
	}
	leader := c.broker.leading()
	if leader == nil {
		return nil // a follower applies the leader's moves
	}
	var moves []event
	now, kept := c.clock.Now(), c.broker.keptFor(c.broker.pins.lowestOf(false))
	history := c.broker.History()
	for _, t := range c.broker.Topics() {
		if cut, compact := t.Cleanup(); !cut && c.broker.opts.Cut == nil || compact != compacted || t.ID == log.CatalogTopicID {
			continue
		}
		expired := c.broker.expiry(&t, now, &history, kept)
		for i := range t.Partitions {
			p := log.Partition{Topic: t.ID, Index: i}
			if start := c.broker.newStart(ctx, p, expired); start >= 0 && c.broker.beforeRemoval(ctx, p, start) == nil {
				c.broker.keepAbortedKeys(p, start)
				moves = append(moves, startMoved{p, start})
			}
		}
	}
	return leader.change(ctx, func(s *state) ([]event, error) {
		return slices.DeleteFunc(moves, func(m event) bool {
			move := m.(startMoved)
			p := s.partitions[move.partition]
			return p == nil || p.start >= move.start
		}), nil
	})
}

// shortestSegment keeps a very short retention from creating many files.
const shortestSegment = time.Minute

// sealForRetention closes the segments that are as old as their topic's retention. A segment expires as a whole, so one that keeps taking
// records would keep the expired ones until it is full.
func (c *cleaner) sealForRetention(ctx context.Context) {
	for _, t := range c.broker.Topics() {
		retention := t.Number("retention.ms")
		if deletes, _ := t.Cleanup(); !deletes || retention < 0 || retention >= t.Number("segment.ms") {
			continue
		}
		for i := range t.Partitions {
			if store := c.broker.durable.store(log.Partition{Topic: t.ID, Index: i}); store != nil {
				_ = c.seal(ctx, store, max(retention, shortestSegment.Milliseconds())) // the next round tries again
			}
		}
	}
}

// newStart returns the offset below which a partition's segments have expired by their records' own times; -1: none has.
func (b *Broker) newStart(ctx context.Context, p log.Partition, expired func([]segment.Info) int64) int64 {
	store := b.durable.store(p)
	bounds, err := b.Bounds(p)
	if store == nil || err != nil {
		return -1 // dropped
	}
	stable := func() []segment.Info {
		infos, _ := store.Segments()
		if i := slices.IndexFunc(infos, func(s segment.Info) bool { return s.Next > bounds.Stable }); i >= 0 {
			return infos[:i] // a transaction that has not ended
		}
		return infos
	}
	infos := stable()
	start := expired(infos)
	switch read, err := b.surveySegments(ctx, p, store, infos, start); {
	case err != nil:
		return -1 // the next pass continues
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

// RetentionMS is the retention.ms in force for a topic: see Options.Keeps.
func (b *Broker) RetentionMS(t *log.Topic) int64 { return b.retention(t, "retention.ms") }

// Keeps reports whether the defaults of retention.ms and retention.bytes pass a topic over: see Options.Keeps.
func (b *Broker) Keeps(id log.TopicID) bool { return b.opts.Keeps != nil && b.opts.Keeps(id) }

// retention returns retention.ms or retention.bytes. No default applies to a topic that keeps its records.
func (b *Broker) retention(t *log.Topic, name string) int64 {
	if _, stated := t.Config[name]; !stated && b.Keeps(t.ID) {
		return -1
	}
	return t.Number(name)
}

// retained returns the offset from which on a partition keeps its segments by retention.ms and retention.bytes (Kafka's
// UnifiedLog.deleteOldSegments); -1: all of them.
func (b *Broker) retained(age, size int64, infos []segment.Info, now time.Time, kept uint64) int64 {
	excess := int64(0)
	if size >= 0 {
		for _, s := range infos {
			excess += s.Size
		}
		excess -= size
	}
	start := int64(-1)
	for _, s := range infos {
		old := age >= 0 && now.UnixMilli()-b.newestTime(&s) > age
		if s.Last > kept || !old && (size < 0 || excess < s.Size) {
			break
		}
		excess -= s.Size
		start = s.Next
	}
	return start
}

// retirable reports whether there are files of dropped topics, or segments whose records have all been given up.
func (c *cleaner) retirable() bool {
	d, kept, pinned, starts := c.broker.durable, c.broker.kept(), c.broker.pins.kept(), c.broker.removableBelow()
	d.mu.RLock()
	defer d.mu.RUnlock()
	if dropped := d.mu.state.dropped; len(dropped) > 0 && dropped[0].at.Sequence <= pinned {
		return true
	}
	for p, v := range d.mu.partitions {
		if v.store == nil || starts[p] == 0 {
			continue
		}
		if infos, _ := v.store.Segments(); len(infos) > 0 && infos[0].Next <= starts[p] && infos[0].Last <= kept {
			return true
		}
	}
	return false
}

// crowded reports whether segments have so many files open that others may soon get none.
func (c *cleaner) crowded() bool {
	open := 0
	for _, s := range c.broker.durable.stores() { // without the lock that everybody needs: a file that is being synced keeps who asks waiting
		open += s.Open()
	}
	return open > c.broker.opts.openFiles
}

// kept is the sequence of the newest append that nobody holds a pin before.
func (p *pins) kept() uint64 {
	if lowest, pinned := p.lowest(); pinned {
		return lowest.Sequence
	}
	return math.MaxUint64
}

// kept is the sequence of the newest append whose records nobody who holds a pin has still to see. A Kafka transaction's
// records take effect when it commits: those of transactions that were open at the pin are kept too.
func (b *Broker) kept() uint64 { return b.keptFor(b.pins.lowest()) }

// keptFor is kept for one pin.
func (b *Broker) keptFor(pin log.Position, pinned bool) uint64 {
	if !pinned {
		return math.MaxUint64
	}
	kept := pin.Sequence
	b.durable.mu.RLock()
	// A restore forgets transactional ids, so there may have been some at a pin of an earlier epoch.
	txns := len(b.durable.mu.state.txns) > 0 || pin.Epoch < b.durable.mu.state.epoch
	b.durable.mu.RUnlock()
	if !txns || kept == 0 {
		return kept
	}
	open, known := b.openTxns.at(kept)
	if !known { // the pin is from before this start
		e, err := b.headerOf(kept)
		if err != nil {
			return 0
		}
		open = openTxns{sequence: kept, oldest: e.Time.Add(-b.Properties().LongestTxn())}
	}
	if open.oldest.IsZero() {
		return open.sequence
	}
	before, err := b.PositionAt(open.oldest)
	if err != nil {
		return 0
	}
	return min(before.Sequence, open.sequence)
}

// openTxns says when the oldest transaction began that was open behind an append; the zero time: there was none.
type openTxns struct {
	sequence uint64
	oldest   time.Time
}

// openTxnLog remembers them at each pass of the cleaner, from the lowest pin on.
type openTxnLog struct {
	mu    sync.Mutex
	noted []openTxns
}

// at returns the last note that is not after an append: what was open at that is in it, or began later.
func (l *openTxnLog) at(sequence uint64) (_ openTxns, known bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := l.before(sequence)
	if i < 0 {
		return openTxns{}, false
	}
	return l.noted[i], true
}

// before returns the index of that note, -1 when there is none.
func (l *openTxnLog) before(sequence uint64) int {
	return sort.Search(len(l.noted), func(i int) bool { return l.noted[i].sequence > sequence }) - 1
}

func (l *openTxnLog) note(now openTxns, pinned uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := l.before(now.sequence); i >= 0 && l.noted[i].sequence == now.sequence {
		l.noted = l.noted[:i]
	}
	l.noted = append(l.noted, now)
	l.noted = slices.Delete(l.noted, 0, max(0, l.before(pinned)))
}

// openTxnsNow looks at what is durable.
func (d *durable) openTxnsNow() openTxns {
	d.mu.RLock()
	defer d.mu.RUnlock()
	now := openTxns{sequence: d.mu.state.sequence}
	for _, t := range d.mu.state.txns {
		// Starts differ by a nanosecond at least, where the log's time stands still: a second has room for them.
		if began := unixNano(t.started).Add(-time.Second); t.status == log.TxnOngoing && (now.oldest.IsZero() || began.Before(now.oldest)) {
			now.oldest = began
		}
	}
	return now
}

// headerOf returns the Time and Txn of an append that is durable.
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
		return log.Entry{}, errs.New(errs.NotFound, "%w: append %d is not kept: %w", log.ErrHistoryThinned, sequence, err)
	}
	return log.Entry{Time: got[0].Time, Txn: got[0].Txn}, nil
}

// change makes events durable that decide makes of the newest state.
func (b *Broker) change(ctx context.Context, decide func(s *state) ([]event, error)) error {
	ticket, err := b.sequence.change(b.leadership, decide)
	if err != nil {
		return err
	}
	return ticket.Wait(ctx)
}

// DeleteRecords removes the records of a partition before an offset (-1: all that are durable) and returns the partition's
// start. Their bytes go when whole segments are given up that no pin holds. Errors: ErrUnknownPartition,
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
		b.keepAbortedKeys(p, before)
		err = b.change(ctx, func(s *state) ([]event, error) {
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
