package apply

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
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
}

// New returns an applier that continues after start, and ends a tick at each of the cuts.
func New(o *tick.Options, start log.Position, cuts []log.Position) *Applier {
	return &Applier{o: o, pos: start, cuts: cuts, codecs: map[delta.RelationID]*ingest.Codec{}, watermarked: map[delta.RelationID]bool{},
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
	if !replaying {
		if a.batch, err = a.o.Tables.Begin(entries[0].Position); err != nil {
			return nil, err
		}
		clear(a.referring)
		defer func() {
			if a.batch != nil {
				a.batch.Discard()
				a.batch = nil
			}
		}()
	}
	a.noted, a.edits = map[delta.RelationID]int{}, t.Edits
	a.decoders.decodeAhead(a.o, a.o.Catalog.Current(), entries)
	for i := range entries {
		if a.batch != nil && i > 0 {
			if err := a.batch.Advance(entries[i].Position); err != nil {
				return nil, err
			}
		}
		if err := a.endFills(a.entry(ctx, t, &entries[i])); err != nil {
			return nil, fmt.Errorf("applying the append at %v: %w", entries[i].Position, err)
		}
		a.noteAppend(t, &entries[i])
		a.endAppend(&entries[i])
	}
	if err := a.writeRuns(); err != nil {
		return nil, err
	}
	if a.batch != nil {
		err := a.batch.Commit()
		a.batch = nil
		if err != nil {
			return nil, err
		}
	}
	if !replaying || a.o.MayFollow() && a.o.Tables.Position() == to {
		if t.Tables, err = a.o.Tables.Snapshot(); err != nil {
			return nil, err
		}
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
	a.touchReferring()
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

// entry applies one append. Its catalog records come first: they may create what its other batches fill.
func (a *Applier) entry(ctx context.Context, t *tick.Tick, e *log.Entry) error {
	for _, b := range e.Batches {
		t.Records += int64(b.Records)
	}
	if err := a.splitRejected(e.Position); err != nil {
		return err
	}
	if err := a.define(t, e); err != nil {
		return err
	}
	a.judged = false              // what a topic has from its past was produced
	for _, d := range t.Changed { // only the last append of a tick has any
		if d.Before != nil {
			continue
		}
		rel, ok := a.o.Catalog.Current().ByID(d.After.ID)      // what the append has made of it in the end
		if topic := d.After.Topic.String(); a.loading[topic] { // all it has comes with this very append
			delete(a.loading, topic)
			continue
		}
		if ok && rel.Replaces == 0 && rel.Events == nil && (rel.Kind == catalog.Table || rel.Kind == catalog.Stream) {
			if err := a.history(t, rel, e.Position); err != nil {
				return fmt.Errorf("reading the past of %q: %w", rel.Name, err)
			}
		}
	}
	a.at, a.judged = e.Position, e.Txn != 0
	if orders := a.ordersOf(e); orders.ExpiresFailures() {
		t.Orders.Faults = orders.Faults
		return a.expireRejected(orders.Rejected)
	}
	bulk := a.large && a.judged && len(e.Commits) > 0
	if bulk {
		t.Bulk = *e
	}
	attached, _ := e.Attachment.(*ingest.Decoded)
	if attached != nil && attached.Incomplete {
		attached = nil
	}
	if done, err := a.attachedColumns(e, attached); done || err != nil {
		return err
	}
	tablesDone, err := a.attachedTables(e, attached)
	if err != nil {
		return err
	}
	snap := a.o.Catalog.Current()
	related := func(topic log.TopicID) bool {
		rel, ok := snap.ByTopic(topic)
		return ok && topic != log.CatalogTopicID && (rel.Kind == catalog.Table && !tablesDone && !(a.skipsTables() && a.batch == nil) || rel.Kind == catalog.Stream && !bulk || rel.Events != nil)
	}
	if a.inHeap(snap, e) {
		return nil
	}
	// The records of a Kafka transaction take effect with the append that commits it.
	err = record.Effects(ctx, a.o.Log, e, related, func(b log.PartitionBatch) error {
		rel, _ := snap.ByTopic(b.Partition.Topic)
		switch rel.Kind {
		case catalog.Table:
			return a.table(rel, b, attached)
		case catalog.Stream:
			if rel.Events != nil {
				return a.events(t, rel, b)
			}
			return a.stream(snap, rel, b)
		}
		return nil
	})
	if err != nil || tablesDone {
		return err
	}
	return a.settle()
}

// inHeap notes the tables that a large transaction of SQL has changed, when the heap has its rows already: nothing else is to be known of its
// records, and they are many.
func (a *Applier) inHeap(snap *catalog.Snapshot, e *log.Entry) bool {
	if a.batch != nil || !a.judged || len(e.Commits) == 0 {
		return false
	}
	all := true
	for _, r := range e.Commits {
		if rel, ok := snap.ByTopic(r.Partition.Topic); ok && rel.Kind == catalog.Table {
			a.touch(rel)
		} else if ok {
			all = false
		}
	}
	return all
}

func (a *Applier) stream(snap *catalog.Snapshot, rel *catalog.Relation, b log.PartitionBatch) error {
	faults, retried, err := a.decodeStream(rel, b)
	if a.watermarked[rel.ID] && !a.judged {
		a.notePart(rel.ID, b.Partition.Index)
	}
	if err == nil {
		err = a.unreject(rel, retried)
	}
	if err != nil {
		return err
	}
	return a.reject(snap, rel, b.Partition.Index, faults)
}

func (a *Applier) place(b log.PartitionBatch) ingest.Place {
	return ingest.Place{Topic: b.Partition.Topic, Partition: b.Partition.Index, Position: a.at}
}

// touch notes that the heap, which has the tick already, may have changes of a table and of its rejected records.
func (a *Applier) touch(rel *catalog.Relation) {
	a.touched[rel.ID] = rel
	if rejected, ok := a.o.Catalog.Current().RejectedOf(rel.ID); ok {
		a.touched[rejected.ID] = rejected
	}
}

// table applies a batch of a table's topic. d is its decoded form, or nil.
func (a *Applier) table(rel *catalog.Relation, b log.PartitionBatch, d *ingest.Decoded) (err error) {
	if a.batch == nil {
		a.touch(rel)
		return nil
	}
	if d == nil {
		if d, err = a.reader(rel).Decode(b.Batch, a.place(b)); err != nil {
			return err
		}
	} else {
		for i := range d.Faults { // decoded before the batch had its place
			d.Faults[i].Offset = b.BaseOffset + int64(d.Faults[i].Index)
		}
	}
	snap := a.o.Catalog.Current()
	if err := a.unreject(rel, d.Retried); err != nil {
		return err
	}
	if err := a.reject(snap, rel, b.Partition.Index, d.Faults); err != nil {
		return err
	}
	return a.rows(d.Changes, b)
}

// rows applies row changes. b is where they stand when a record that breaks a constraint is to be rejected; what SQL
// attached was validated before it was appended.
func (a *Applier) rows(cs []ingest.RecordChange, b log.PartitionBatch) (err error) {
	before, produced := len(a.waiting), b.Batch != nil && !a.judged
	var passes []bool
	if produced {
		if passes, err = a.screen(cs); err != nil {
			return err
		}
	}
	for i := range cs {
		c := &cs[i]
		if a.batch == nil {
			a.touch(c.Relation)
			continue
		}
		a.supersede(c)
		if produced && (passes == nil || !passes[i]) && a.mayReject(c) {
			if err := a.judge(c, b.Partition.Index); err != nil {
				return err
			}
			continue
		}
		if err := a.gather(c); err != nil {
			return err
		}
	}
	if len(a.waiting) > before {
		return a.recall(a.waiting[before:], b)
	}
	return nil
}

// index brings one index in line with a change; set writes the new entry.
func (a *Applier) index(x *catalog.Index, c *ingest.RecordChange, before row.Row, set func(index delta.RelationID, entry, key []byte) error) error {
	gone, come := rows.ChangedEntries(c.Relation, x, before, c.Row, c.Key)
	for _, entry := range gone {
		if err := a.unindex(x, entry, c.Key); err != nil {
			return err
		}
		a.refer(x, entry, c.Key, -1)
	}
	for _, entry := range come {
		if x.Unique {
			a.free(x.ID, entry) // others may refer to it
		}
		a.refer(x, entry, c.Key, 1)
		if err := set(x.ID, entry, c.Key); err != nil {
			return err
		}
	}
	return nil
}

// unindex removes a row's entry. A value that may be there once can be another row's by now, whose last version in the transaction
// stands before this one's.
func (a *Applier) unindex(x *catalog.Index, entry, key []byte) error {
	if x.Unique {
		if err := a.noteVacated(x.ID, key); err != nil {
			return err
		}
		has, found, err := a.batch.GetIndex(x.ID, entry)
		if err != nil || !found || string(has) != string(key) {
			return err
		}
		a.free(x.ID, entry)
	}
	return a.batch.DeleteIndex(x.ID, entry)
}

func (a *Applier) reject(snap *catalog.Snapshot, rel *catalog.Relation, partition int32, faults []ingest.Fault) error {
	if len(faults) == 0 {
		return nil
	}
	rejected, ok := snap.RejectedOf(rel.ID)
	if !ok {
		return nil
	}
	if a.batch == nil {
		a.touched[rejected.ID] = rejected
		return nil
	}
	for _, f := range faults {
		r := row.Row{row.NewText(f.Reason), ingest.Readable(f.Key), ingest.Readable(f.Value), row.NewInt(int64(partition)),
			row.NewInt(f.Offset), row.NewTimestamp(f.Timestamp * 1000)}
		c := ingest.RecordChange{Relation: rejected, Key: rows.Key(nil, rejected, r), Row: r, Encoded: row.EncodeRow(nil, r)}
		if err := a.row(&c); err != nil {
			return err
		}
	}
	if a.o.Rejected != nil {
		a.o.Rejected(rel, len(faults))
	}
	return nil
}
