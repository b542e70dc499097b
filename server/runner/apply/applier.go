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
// log, CountNextTick to choose how many of them form a tick, and Apply. Apply writes the changes of tables in one batch of their heap, and gathers
// the rows of streams for the tick. In a replay the heap may have the appends already. There is then no batch, and the changes of tables
// come from the heap's undo records.

// ReadBytes is about how much of the log the applier reads for one tick. It is large enough that a tick's fixed cost is negligible when the
// applier is behind, and small enough that a tick is applied in tens of milliseconds.
const ReadBytes = 4 << 20

// Applier turns log entries into ticks. It belongs to one goroutine.
type Applier struct {
	o   *tick.Options
	pos log.Position
	// replayEnd is where the log ended at the start. No store has seen a later append.
	replayEnd log.Position
	// at is the append whose effects are being applied.
	at log.Position
	// fromSQL says that SQL wrote the current append. SQL has validated its rows as a whole, so they are applied unchecked, in any order.
	fromSQL bool
	// tickEnds are the Positions above pos at which a tick must end, in ascending order.
	tickEnds []log.Position
	codecs   map[delta.RelationID]*ingest.Codec
	// sqlReaders are the readers of the records that SQL wrote; codecs read all other records.
	sqlReaders map[delta.RelationID]*ingest.Committed
	// streamChanges gathers the rows of each stream for the tick.
	streamChanges map[delta.RelationID]*tick.Changes
	// touched are the keyed tables whose changes are not in edits and must be read from the heap, because the tick is large or replayed.
	touched map[delta.RelationID]*catalog.Relation
	// batch is nil in a replay of appends that the heap already has.
	batch *heap.Batch
	// runs hold each table's changes that wait to be sorted and written to the batch, and gatheredBytes is their approximate size in bytes. edits
	// are the tick's Edits.
	runs          map[delta.RelationID]*tableRun
	gatheredBytes int
	edits         map[delta.RelationID][]heap.Edit
	decoder       tick.EditDecoder
	// watermarked are the streams among streamChanges that have a watermark.
	watermarked map[delta.RelationID]bool
	// attributedRows is the number of rows of each watermarked stream that are attributed to an append already. arrivals are the entries of
	// Moment.Appends for the current append.
	attributedRows map[delta.RelationID]int
	arrivals       []ivm.Append
	// temporal and common have the topics whose appends decide where a tick must end.
	temporal temporalTopics
	common   commonEnds
	// hasOlderMembers says that the cluster has a member of an earlier release. It is kept current only while startOfCell needs it.
	hasOlderMembers bool
	// timeTopic is the id of catalog.TimeTopic, once the log has it.
	timeTopic log.TopicID
	// lastTime is the time of the last append, or zero before the first.
	lastTime time.Time
	// forks are the restores in the log's history. They are loaded on first use.
	forks []log.Fork
	// streamsInTick are the entries of streamChanges that may have received rows in this tick.
	streamsInTick []*tick.Changes
	// streamsInAppend are the entries of streamChanges that may have received rows in the current append.
	streamsInAppend []*tick.Changes
	// referenceCounts is the net number of referencing rows that the batch has added, by foreign key and referenced key. waiting has the append's
	// changes that a constraint has blocked so far. Each is nil while it is empty.
	referenceCounts *spill.Index
	waiting         *waitList
	// size says whether the changes of the tick's tables fit in memory (large.go), and streams whether the rows of its streams do (reread.go).
	size    tickSize
	streams streamParts
	// loadingTopics are the topics that were created for tables whose definitions are not committed yet.
	loadingTopics map[string]bool
	it            record.Iterator
	// derived is what the definitions of the current tick derive from earlier data.
	derived derivations
	// indexInProgress has the index that is being filled, or nil. The Appliers of the background share it.
	indexInProgress *atomic.Pointer[indexProgress]
	// staged has the indexes that sessions are building ahead of their definitions. It may be used from any goroutine.
	staged stagedIndexes
	// newUnique are the unique indexes that the append has filled from stored rows.
	newUnique []newUnique
	widths    widths
	decoders  decoders
	// decodedBytes estimates what codecs, sqlReaders and decoders have read since limitDecoders last dropped them.
	decodedBytes int64
	// behind are the tables that a second Applier writes in the background: see background.go. In that second Applier, background is nil.
	// deferred is the subset of behind for which the current tick queues a job.
	behind     relationSet
	deferred   relationSet
	background *background
}

// New returns an applier that continues after start, and ends a tick at each of the Positions in cuts.
func New(o *tick.Options, start log.Position, cuts []log.Position) *Applier {
	a := newApplier(o, o.Log.End())
	a.pos, a.tickEnds = start, cuts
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

// CountNextTick returns how many of entries form the next tick. A tick ends at each Position in a.tickEnds. A change of the catalog is a tick of its own,
// so that all rows of a relation in a tick have one schema. A tick of several appends has at most the given number of records.
func (a *Applier) CountNextTick(entries []log.Entry, records int64) int {
	for len(a.tickEnds) > 0 && !a.pos.Less(a.tickEnds[0]) {
		a.tickEnds = a.tickEnds[1:]
	}
	var awaited *workers.Job
	a.temporal.refresh(a.o)
	a.hasOlderMembers = a.temporal.leastRetention > 0 && log.LevelOf(a.o.Log) <= log.LevelChecked
	a.common.refresh(a.o)
	hasTemporalEvents := false
	room := int64(a.o.Memory.Limit() / tickShare) // bytes of decoded rows that the tick may still take
	for i := range entries {
		records -= countRecords(&entries[i])
		room -= sumRecords(&entries[i], a.widths.of)
		if isFull := min(room, records) < 0; isFull && i > 0 {
			return i
		}
		if a.startOfCell(&entries[i]) != a.startOfCell(&entries[0]) {
			return i
		}
		if hasTemporalEvents && a.changesJoinedTable(&entries[i]) { // An event must not see a later change of a joined table.
			return i
		}
		// A tick has one background job, which would make two tables that are behind wait for each other.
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

// skipsTables reports whether replayed ticks omit the changes of tables, which the log and the undo records may no longer have.
func (a *Applier) skipsTables() bool { return a.o.Rebuild == tick.ColumnsFromTables }

// Apply applies entries, which CountNextTick has chosen, to the heap of tables, and returns their tick.
func (a *Applier) Apply(ctx context.Context, entries []log.Entry) (*tick.Tick, error) {
	to := entries[len(entries)-1].Position
	t := &tick.Tick{From: a.pos, To: to, Began: entries[0].Time, Deltas: map[delta.RelationID]delta.Delta{}, Edits: map[delta.RelationID][]heap.Edit{}}
	replaying := !a.o.Tables.Position().Less(to)
	a.beginMeasuring(entries)
	if a.size.isLarge {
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

// buildTick applies the appends of a tick, and gives the tick its snapshot and the changes of its tables.
func (a *Applier) buildTick(ctx context.Context, t *tick.Tick, entries []log.Entry, replaying bool) error {
	defer clear(a.touched)
	err := a.noteCut(t, &entries[len(entries)-1])
	if err != nil {
		return err
	}
	if err := a.write(ctx, t, entries, replaying); err != nil {
		return err
	}
	// A node that may follow cannot append in order to get its first version, so it takes that version from the replay.
	if !replaying || a.o.MayFollow() && a.o.Tables.Position() == t.To {
		if t.Tables, err = a.o.Tables.Snapshot(); err != nil {
			return err
		}
	}
	if replaying && a.skipsTables() {
		return nil
	}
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

// write applies the appends of a tick. In a replay the heap has them already, and there is no batch.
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

// writeEach moves the batch from one append to the next, and calls apply with each.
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

// discard ends the batch, if there is one, and removes the temporary data of its checks.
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
	if c == nil || c.Rel.Version != rel.Version { // by version, because rows that SQL attaches carry their own copy of the definition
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
