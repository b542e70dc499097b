package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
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

// ReadBytes is about how much of the log one tick of the applier takes: large enough that a tick's fixed cost vanishes
// when behind, small enough that a tick is applied in tens of milliseconds.
const ReadBytes = 4 << 20

// Applier turns log entries into ticks. It belongs to one goroutine.
type Applier struct {
	o   *tick.Options
	pos log.Position
	// at is the append whose effects are being applied.
	at log.Position
	// judged says that SQL appended it. Its rows were validated as a whole before, and are applied as they are, in any order.
	judged bool
	// cuts are the Positions above pos where a tick must end, rising.
	cuts   []log.Position
	codecs map[delta.RelationID]*ingest.Codec
	// committed read the records that SQL wrote.
	committed map[delta.RelationID]*ingest.Committed
	open      map[delta.RelationID]*tick.Changes
	touched   map[delta.RelationID]*catalog.Relation // keyed tables changed while replaying
	batch     *heap.Batch
	// runs have about gathered bytes of changes that the batch lacks. edits are the tick's Edits.
	runs     map[delta.RelationID]*tableRun
	gathered int
	edits    map[delta.RelationID][]heap.Edit
	decoder  tick.EditDecoder
	// watermarked are the streams among open that have a watermark.
	watermarked map[delta.RelationID]bool
	// noted is how many rows of each of those the tick's Appends cover; parts are the Appends of the current append.
	noted    map[delta.RelationID]int
	parts    []ivm.Append
	temporal temporalTopics
	common   commonEnds
	// timeTopic is the id of catalog.TimeTopic, once the log has it.
	timeTopic log.TopicID
	// lastTime is that of the last append; zero before the first.
	lastTime time.Time
	// forks are the restores of the log; nil before the first append.
	forks []log.Fork
	// active are those among open that the tick may have given rows.
	active []*tick.Changes
	// grown are the streams among open that the current append may have given rows.
	grown []*tick.Changes
	// referring counts the rows that refer to one, those of the batch less those that it took away, by foreign key and key.
	referring map[string]int
	// waiting are the append's changes that a constraint has kept out so far; waits finds them by their rows. While they are settled, freed
	// are the places where something has changed.
	waiting  []waiting
	waits    map[string]int
	settling bool
	freed    []string
	// large says that the tick has more changes than are held in memory: the source of the views reads those of touched relations from the heap.
	large bool
	// loading are topics of tables that are not committed yet.
	loading map[string]bool
	it      record.Iterator
	filling atomic.Pointer[filling] // the index that is being filled; nil: none
	// staged may be used from any goroutine.
	staged stagedIndexes
	// newUnique are the unique indexes that the append has filled from stored rows.
	newUnique []newUnique
	widths    widths
	decoders  decoders
	// behind are the tables that the second Applier writes, whose own background is nil: see background.go.
	behind     tableSet
	background *background
}

// New returns an applier that continues after start, and ends a tick at each of the cuts.
func New(o *tick.Options, start log.Position, cuts []log.Position) *Applier {
	a := newApplier(o)
	a.pos, a.cuts = start, cuts
	a.background = &background{queue: workers.NewQueue(o.QueueBytes()), omitted: o.Tables.Omissions(), replayEnd: o.Log.End()}
	return a
}

func newApplier(o *tick.Options) *Applier {
	return &Applier{o: o, codecs: map[delta.RelationID]*ingest.Codec{}, watermarked: map[delta.RelationID]bool{},
		committed: map[delta.RelationID]*ingest.Committed{}, open: map[delta.RelationID]*tick.Changes{}, touched: map[delta.RelationID]*catalog.Relation{},
		referring: map[string]int{}, loading: map[string]bool{}, waits: map[string]int{}, widths: widths{}, runs: map[delta.RelationID]*tableRun{}}
}

// Next reads what is there, at least one entry.
func (a *Applier) Next(ctx context.Context) ([]log.Entry, error) { return a.read(ctx, ReadBytes) }

func (a *Applier) read(ctx context.Context, bytes int) (entries []log.Entry, err error) {
	err = a.o.Patient(ctx, vfs.Scarce, func() (err error) {
		entries, err = a.o.Log.ReadFrom(ctx, a.pos, bytes)
		return err
	})
	return entries, err
}

// Cut is the number of entries in the next tick: up to a forced cut. A change of the catalog is a tick of its own: the rows of a
// tick are all of one shape. Several appends together have at most so many records.
func (a *Applier) Cut(entries []log.Entry, records int64) int {
	for len(a.cuts) > 0 && !a.pos.Less(a.cuts[0]) {
		a.cuts = a.cuts[1:]
	}
	var until time.Time
	a.temporal.follow(a.o.Catalog.Current())
	a.common.follow(a.o)
	events, room := false, int64(a.o.Memory.Limit()/tickShare)
	for i := range entries {
		records -= sumRecords(&entries[i], func(log.TopicID) int64 { return 1 })
		if room -= sumRecords(&entries[i], a.widths.of); min(room, records) < 0 && i > 0 {
			return i
		}
		if !until.IsZero() && entries[i].Time.After(until) || events && writes(&entries[i], a.temporal.tables) {
			return i
		}
		events = events || writes(&entries[i], a.temporal.events)
		until = a.arrivesBy(&entries[i], until)
		if a.standsAlone(&entries[i]) {
			return max(i, 1)
		}
		if a.endsTick(&entries[i]) {
			return i + 1
		}
	}
	return len(entries)
}

// isLarge reports whether an append is a tick of its own, whose changes nobody holds in memory.
func (a *Applier) isLarge(e *log.Entry) bool {
	return sumRecords(e, func(log.TopicID) int64 { return 1 }) > a.o.LargeTick
}

// skipsTables reports whether replayed ticks go without the changes of tables, which the log and the undo records may lack.
func (a *Applier) skipsTables() bool { return a.o.Rebuild == tick.ColumnsFromTables }

func (a *Applier) Apply(ctx context.Context, entries []log.Entry) (*tick.Tick, error) {
	to := entries[len(entries)-1].Position
	t := &tick.Tick{From: a.pos, To: to, Began: entries[0].Time, Deltas: map[delta.RelationID]delta.Delta{}, Edits: map[delta.RelationID][]heap.Edit{}}
	replaying := !a.o.Tables.Position().Less(to)
	if a.large = a.isLarge(&entries[0]); a.large {
		defer a.o.Tables.Frugal()()
	}
	err := a.noteCut(t, &entries[len(entries)-1])
	if err != nil {
		return nil, err
	}
	if err := a.write(ctx, t, entries, replaying); err != nil {
		return nil, err
	}
	if !replaying || a.o.MayFollow() && a.o.Tables.Position() == to {
		if t.Tables, err = a.o.Tables.Snapshot(); err != nil {
			return nil, err
		}
	}
	if replaying {
		a.touchReferring()
	}
	if a.skipsTables() && replaying {
		clear(a.touched)
	} else if a.large {
		t.Large = slices.Collect(maps.Values(a.touched))
		clear(a.touched)
	} else if replaying {
		if err := a.replayed(t); err != nil {
			return nil, err
		}
	}
	a.takeChanges(t)
	a.widths.learn(t)
	t.Merged, t.Span = a.widths.severalWrite(entries), a.spanOf(t, entries)
	a.pos = to
	return t, nil
}

// write applies the appends of a tick. In a replay the heap has them already, and there is no batch.
func (a *Applier) write(ctx context.Context, t *tick.Tick, entries []log.Entry, replaying bool) error {
	leaves, err := a.chooseBehind(entries)
	if err != nil {
		return err
	}
	if replaying {
		err = a.replayOmitted(ctx, entries)
	} else {
		a.batch, err = a.o.Tables.Begin(entries[0].Position)
	}
	if err != nil {
		return err
	}
	defer a.discard()
	clear(a.referring)
	a.noted, a.edits = map[delta.RelationID]int{}, t.Edits
	a.decoders.decodeAhead(a.o, a.o.Catalog.Current(), entries)
	err = a.writeEach(entries, func(e *log.Entry) error {
		if err := a.endFills(a.entry(ctx, t, e)); err != nil {
			return err
		}
		a.noteAppend(t, e)
		a.endAppend(e)
		return nil
	})
	switch {
	case err != nil || replaying:
		return err
	case leaves:
		return a.commitLeaving(ctx, t, entries)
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

// discard ends the batch, if there is one.
func (a *Applier) discard() {
	if a.batch != nil {
		a.batch.Discard()
		a.batch = nil
	}
}

// takeChanges moves the gathered rows of streams to the tick.
func (a *Applier) takeChanges(t *tick.Tick) {
	for _, c := range a.active {
		c.Active = false
		if a.open[c.Rel.ID] == c && c.Len() > 0 {
			t.TakeStream(c)
		}
	}
	clear(a.active)
	t.Catalog, a.active = a.o.Catalog.Current(), a.active[:0]
}

// replayed takes the changes of the keyed tables of a replayed tick from the heap's undo records.
func (a *Applier) replayed(t *tick.Tick) error {
	for id := range a.touched {
		err := a.o.Tables.Changes(id, t.From, t.To, func(ch heap.Difference) error {
			t.Edits[id] = append(t.Edits[id], heap.Edit{Key: ch.Key, Row: ch.New, Old: ch.Old})
			return nil
		})
		if err != nil {
			return err
		}
	}
	clear(a.touched)
	return nil
}

func (a *Applier) changes(rel *catalog.Relation) *tick.Changes {
	c := a.open[rel.ID]
	if c == nil || c.Rel.Version != rel.Version { // SQL's rows come with a definition of their own
		c = tick.NewChanges(rel)
		a.open[rel.ID] = c
		if rel.Options["watermark"] != "" {
			a.watermarked[rel.ID] = true
		}
	}
	if !c.Active {
		c.Active, a.active = true, append(a.active, c)
	}
	a.growing(c)
	return c
}

func (a *Applier) codec(rel *catalog.Relation) (*ingest.Codec, error) {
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

// reader returns what decodes a relation's records in the current append. A definition that does not compile must not stop the
// log for everybody, so its records are rejected.
func (a *Applier) reader(rel *catalog.Relation) ingest.Reader {
	if a.judged {
		c := a.committed[rel.ID]
		if c == nil || c.Relation != rel {
			c = ingest.NewCommitted(rel)
			a.committed[rel.ID] = c
		}
		return c
	}
	c, err := a.codec(rel)
	if err != nil {
		return ingest.Rejecting(err.Error())
	}
	return c
}
