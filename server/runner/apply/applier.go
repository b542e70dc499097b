package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// This file has the applier's work on one tick, which is the changes of a range of appends. The runner calls Next to read appends from the
// log, CountNextTick to choose how many of them form a tick, and Apply. Apply writes the changes of tables in one write batch of the heap,
// which is the row store, and gathers the rows of streams in the tick. In a replay the heap may have the appends already. There is then no
// batch, and the changes of tables come from the heap's undo records.

// ReadBytes is about how much of the log the applier reads for one tick. It is large enough that a tick's fixed cost is negligible when the
// applier is behind, and small enough that a tick is applied in tens of milliseconds.
const ReadBytes = 4 << 20

// Applier turns log entries into ticks. It belongs to one goroutine.
type Applier struct {
	o   *tick.Options
	pos log.Position
	// replayEnd is where the log ended when the server started. No store had applied a later append, so only the appends up to replayEnd are a
	// replay.
	replayEnd log.Position
	// at is the Position of the append that is being applied.
	at log.Position
	// fromSQL says that SQL wrote the current append. SQL has validated its rows as a whole, so they are applied unchecked, in any order.
	fromSQL bool
	// isContended says that clients may be waiting for several relations, so that a producer's large batch must not hold up the others.
	isContended bool
	// tickEnds are the Positions at which a tick of the replay must end, in ascending order. Each is removed once the applier has reached it.
	tickEnds []log.Position
	codecs   map[delta.RelationID]*ingest.Codec
	// sqlReaders decode the records that SQL wrote. The field codecs has the decoders of all other records.
	sqlReaders map[delta.RelationID]*ingest.Committed
	// streamChanges gathers the rows of each stream for the tick.
	streamChanges map[delta.RelationID]*tick.Changes
	// touched are the tables whose changes the tick does not hold in memory, because it is large or replayed. Those changes must be read from
	// the heap's undo records.
	touched map[delta.RelationID]*catalog.Relation
	// batch is the tick's write batch in the heap of tables. It is nil in a replay of appends that the heap already has.
	batch *heap.Batch
	// runs has each table's changes that wait to be sorted and written to the batch, and gatheredBytes is their approximate size. edits has
	// the changes that have been written, and becomes the tick's Edits.
	runs          map[delta.RelationID]*tableRun
	gatheredBytes int
	edits         map[delta.RelationID][]heap.Edit
	decoder       tick.EditDecoder
	// watermarked are the streams among streamChanges that have a watermark.
	watermarked map[delta.RelationID]bool
	// attributedRows counts, for each stream with a watermark, the tick's rows whose append and partition have been recorded. arrivals has
	// those records for the current append, until noteAppend moves them to the tick's Moment.Appends.
	attributedRows map[delta.RelationID]int
	arrivals       []ivm.Append
	// temporal and common have the topics whose appends decide where a tick must end.
	temporal temporalTopics
	common   commonEnds
	// isClusterLog says that a cluster has written the appends that are being applied: see noteCut.
	isClusterLog bool
	// timeTopic is the id of catalog.TimeTopic, once the log has it.
	timeTopic log.TopicID
	// lastTime is the time of the last append, or zero before the first.
	lastTime time.Time
	// forks are the points at which the database was restored from a backup. They are loaded on first use.
	forks []log.Fork
	// streamsInTick are the entries of streamChanges that may have received rows in this tick.
	streamsInTick []*tick.Changes
	// streamsInAppend are the entries of streamChanges that may have received rows in the current append.
	streamsInAppend []*tick.Changes
	// referenceCounts has, by foreign key and referenced key, the number of referencing rows that the batch has added minus the number that it
	// has removed. waiting has the changes of the current append that violate a constraint so far, and will be tried again. Each is nil while
	// it is empty.
	referenceCounts *spill.Index
	waiting         *waitList
	// size says whether the tick's changes of tables fit in memory (large.go). The field streams says the same of its stream rows (reread.go).
	size    tickSize
	streams streamParts
	// loadingTopics are the topics that were created for tables whose definitions are not committed yet.
	loadingTopics map[string]bool
	it            record.Iterator
	// derived is the work on existing data that the current tick's definitions require, such as building a new index (derived.go).
	derived derivations
	// indexInProgress has the progress of the index that is being built, or nil. It is shared with the Appliers that run background jobs.
	indexInProgress *atomic.Pointer[indexProgress]
	// staged has the new indexes that sessions are building before their definitions commit. It may be used from any goroutine.
	staged stagedIndexes
	// newUnique are the unique indexes that the current append has built from stored rows. endFills completes them at the end of the append.
	newUnique []newUnique
	widths    widths
	decoders  decoders
	// decodedBytes estimates how many bytes the cached decoders (codecs, sqlReaders and decoders) have processed since limitDecoders last
	// dropped them.
	decodedBytes int64
	// behind are the tables that a second Applier writes in background jobs (background.go). deferred is the subset of behind for which the
	// current tick queues a job. background has the queue of those jobs. It is nil in the second Applier, and the code tests it to tell the
	// two Appliers apart.
	behind     relationSet
	deferred   relationSet
	background *background
}

// New returns an applier that continues after start, and ends a tick at each of the Positions in cuts.
func New(o *tick.Options, start log.Position, cuts []log.Position) *Applier {
	a := newApplier(o, o.Log.End())
	a.pos, a.tickEnds = start, cuts
	a.isClusterLog = a.hasLaterCut(start)
	a.background = &background{queue: workers.NewQueue[delta.RelationID](o.QueueBytes()), omitted: o.Tables.Omissions()}
	return a
}

func newApplier(o *tick.Options, replayEnd log.Position) *Applier {
	return &Applier{
		replayEnd:       replayEnd,
		o:               o,
		codecs:          map[delta.RelationID]*ingest.Codec{},
		sqlReaders:      map[delta.RelationID]*ingest.Committed{},
		streamChanges:   map[delta.RelationID]*tick.Changes{},
		touched:         map[delta.RelationID]*catalog.Relation{},
		runs:            map[delta.RelationID]*tableRun{},
		watermarked:     map[delta.RelationID]bool{},
		attributedRows:  map[delta.RelationID]int{},
		loadingTopics:   map[string]bool{},
		behind:          relationSet{},
		deferred:        relationSet{},
		indexInProgress: new(atomic.Pointer[indexProgress]),
	}
}

// Next returns the next entries of the log, and waits until there is at least one.
func (a *Applier) Next(ctx context.Context) ([]log.Entry, error) { return a.read(ctx, ReadBytes) }

func (a *Applier) read(ctx context.Context, bytes int) (entries []log.Entry, err error) {
	err = a.o.RetryWhile(ctx, vfs.Scarce, func() (err error) {
		entries, err = a.o.Log.ReadFrom(ctx, a.pos, bytes)
		return err
	})
	return entries, err
}

// CountNextTick returns how many of the leading entries form the next tick. A tick ends at each Position in a.tickEnds. An append that changes
// the catalog is a tick of its own, so that all rows of a relation in a tick have one schema. The parameter records limits the number of
// records in a tick of several appends.
func (a *Applier) CountNextTick(entries []log.Entry, records int64) int {
	for len(a.tickEnds) > 0 && !a.pos.Less(a.tickEnds[0]) {
		a.tickEnds = a.tickEnds[1:]
	}
	var awaited *workers.Job
	a.temporal.refresh(a.o)
	a.common.refresh(a.o, a.o.Replicated || a.isClusterLog)
	hasTemporalEvents := false
	room := int64(a.o.Memory.Limit() / tickShare) // bytes of decoded rows that the tick may still take
	for i := range entries {
		records -= countRecords(&entries[i])
		room -= a.estimateBytes(&entries[i])
		if isFull := min(room, records) < 0; isFull && i > 0 {
			return i
		}
		// The rows that an append-only view adds in one time interval expire together, so a tick must not span two such intervals.
		if a.startOfCell(&entries[i]) != a.startOfCell(&entries[0]) {
			return i
		}
		if hasTemporalEvents && a.changesJoinedTable(&entries[i]) { // An event must not see a later change of a joined table.
			return i
		}
		// A tick queues at most one background job. If its appends wrote tables that are waiting for different jobs, the new job would make
		// those tables wait for each other.
		if job := a.findJob(&entries[i]); job != nil {
			if awaited != nil && job != awaited {
				return i
			}
			awaited = job
		}
		hasTemporalEvents = hasTemporalEvents || writesAnyOf(&entries[i], a.temporal.events)
		if a.standsAlone(&entries[i]) || isUnbounded(&entries[i]) || a.isSlow(&entries[i]) {
			return max(i, 1) // The tick is this append alone, or ends before it.
		}
		if a.endsTick(&entries[i]) || a.expiresRows(&entries[i]) {
			return i + 1
		}
	}
	return len(entries)
}

// skipsTables reports whether replayed ticks omit the changes of tables. They do when the column store is rebuilt from the tables' stored
// rows, because the log and the undo records may no longer have those changes.
func (a *Applier) skipsTables() bool { return a.o.Rebuild == tick.ColumnsFromTables }

// Apply applies entries, which CountNextTick has chosen, to the heap of tables, and returns their tick.
func (a *Applier) Apply(ctx context.Context, entries []log.Entry) (*tick.Tick, error) {
	to := entries[len(entries)-1].Position
	t := &tick.Tick{From: a.pos, To: to, Began: entries[0].Time, Deltas: map[delta.RelationID]delta.Delta{}, Edits: map[delta.RelationID][]heap.Edit{}}
	replaying := !a.o.Tables.Position().Less(to)
	a.beginMeasuring(entries)
	if a.size.isLarge {
		// A large tick reads much of the heap only once, so the heap's block cache must not grow until Apply returns.
		defer a.o.Tables.FreezeCacheSize()()
	}
	if err := a.buildTick(ctx, t, entries, replaying); err != nil {
		t.Release()
		return nil, err
	}
	a.takeChanges(t)
	a.widths.learn(t)
	t.Merged, t.Span = hasSeveralWrites(t.Catalog, entries), a.spanOf(t, entries)
	t.CellStart = a.startOfCell(&entries[0])
	a.pos = to
	return t, nil
}

// buildTick applies the appends of a tick, and stores in t a snapshot of the tables and their changes. replaying says that the heap already
// has these appends.
func (a *Applier) buildTick(ctx context.Context, t *tick.Tick, entries []log.Entry, replaying bool) error {
	defer clear(a.touched)
	err := a.noteCut(t, &entries[len(entries)-1])
	if err != nil {
		return err
	}
	if err := a.write(ctx, t, entries, replaying); err != nil {
		return err
	}
	// A replayed tick normally has no snapshot, and the node appends a record to get its first readable tick. A node that may be a follower
	// cannot append, so it takes a snapshot at the replayed tick that reaches the heap's Position.
	if !replaying || a.o.MayFollow() && a.o.Tables.Position() == t.To {
		if t.Tables, err = a.o.Tables.Snapshot(); err != nil {
			return err
		}
	}
	if replaying && a.skipsTables() {
		return nil
	}
	// In a replay, the changes of the touched tables come from the heap's undo records. readReplayed may find that they do not fit in memory,
	// so a.size.isLarge is tested again after it.
	if replaying {
		a.touchReferring()
	}
	if replaying && !a.size.isLarge {
		err = a.readReplayed(t)
	}
	if a.size.isLarge {
		t.Large = slices.Collect(maps.Values(a.touched))
	}
	return err
}

// write applies the appends of a tick in one write batch of the heap, and commits that batch. If replaying is set, the heap has the appends
// already, and no batch is opened.
func (a *Applier) write(ctx context.Context, t *tick.Tick, entries []log.Entry, replaying bool) error {
	clear(a.deferred)
	err := a.catchUpFor(&entries[0])
	if err == nil && !replaying {
		a.batch, err = a.o.Tables.Begin(entries[0].Position)
	}
	if err != nil {
		return err
	}
	defer a.discard()
	a.attributedRows, a.edits = map[delta.RelationID]int{}, t.Edits
	a.limitDecoders(entries)
	a.decoders.decodeAhead(a.o, a.o.Catalog.Current(), entries)
	err = a.writeEach(entries, func(e *log.Entry) error {
		// endFills runs even if applyAppend fails, because it frees the temporary data of new unique indexes.
		if err := a.endFills(a.applyAppend(ctx, t, entries, e)); err != nil {
			return err
		}
		a.noteAppend(t, e)
		a.endAppend(e)
		return nil
	})
	switch {
	case err != nil || replaying:
		return err
	case len(a.deferred) > 0:
		return a.commitAndDefer(ctx, t, entries)
	}
	return a.commit()
}

// writeEach calls apply with each append, after advancing the write batch to that append's Position. At the end it writes the changes that are
// still buffered to the batch.
func (a *Applier) writeEach(entries []log.Entry, apply func(*log.Entry) error) error {
	for i := range entries {
		if a.batch != nil && i > 0 {
			if err := a.batch.Advance(entries[i].Position); err != nil {
				return err
			}
		}
		if err := apply(&entries[i]); err != nil {
			return fmt.Errorf("applying the append at %v: %w", entries[i].Position, err)
		}
	}
	return a.writeRuns()
}

func (a *Applier) commit() error {
	b := a.batch
	a.batch = nil
	return b.Commit()
}

// discard abandons the write batch unless it has been committed, and removes the temporary data of the constraint checks.
func (a *Applier) discard() {
	a.closeWaitList()
	if a.referenceCounts != nil {
		a.referenceCounts.Close()
		a.referenceCounts = nil
	}
	if a.batch != nil {
		a.batch.Discard()
		a.batch = nil
	}
}

// takeChanges moves the gathered rows of streams to the tick.
func (a *Applier) takeChanges(t *tick.Tick) {
	for _, c := range a.streamsInTick {
		c.Active = false
		// changesOf replaces a stream's builder when its definition changes, and only the current builder counts.
		if a.streamChanges[c.Rel.ID] == c && c.Len() > 0 {
			t.TakeStream(c)
		}
	}
	clear(a.streamsInTick)
	a.streamsInTick = a.streamsInTick[:0]
	t.Catalog = a.o.Catalog.Current()
}

// changesOf returns the builder that gathers a stream's rows for the tick.
func (a *Applier) changesOf(rel *catalog.Relation) *tick.Changes {
	c := a.streamChanges[rel.ID]
	// Versions are compared instead of pointers, because the rows that SQL passes along with an append have their own copy of the definition.
	if c == nil || c.Rel.Version != rel.Version {
		c = tick.NewChanges(rel)
		a.streamChanges[rel.ID] = c
		if rel.Options["watermark"] != "" {
			a.watermarked[rel.ID] = true
		}
	}
	if !c.Active {
		c.Active, a.streamsInTick = true, append(a.streamsInTick, c)
	}
	a.addStreamToAppend(c)
	return c
}

func (a *Applier) codecOf(rel *catalog.Relation) (*ingest.Codec, error) {
	c := a.codecs[rel.ID]
	if c == nil || c.Relation != rel {
		var err error
		if c, err = a.o.Codec(rel); err != nil {
			return nil, err
		}
		a.codecs[rel.ID] = c
	}
	return c, nil
}

// readerOf returns the decoder of a relation's records in the current append. A definition that does not compile must not stop the applier
// for all relations, so its records are rejected instead.
func (a *Applier) readerOf(rel *catalog.Relation) ingest.Reader {
	if a.fromSQL {
		c := a.sqlReaders[rel.ID]
		if c == nil || c.Relation != rel {
			c = ingest.NewCommitted(rel)
			c.Codec = func() (*ingest.Codec, error) { return a.codecOf(rel) }
			a.sqlReaders[rel.ID] = c
		}
		return c
	}
	c, err := a.codecOf(rel)
	if err != nil {
		return ingest.Rejecting(err.Error())
	}
	return c
}
