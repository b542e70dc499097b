package publish

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A member (one relation of a publication) with catalog.Member.Reconciles begins with the difference between the rows that its topic has and
// those of its relation. The topic's records and the records that a copy would write are sorted together, and compared by their bytes, so
// the earlier rows may be of any relation, definition or format. All deletes are written first, and then the missing rows in their own order.
//
// The topic is the only state. The member's progress is stored with the last records, and an attempt that ends earlier leaves a topic from
// which the next one finds the rest of the difference.

// reconciliation is one attempt to reconcile a member's topic.
type reconciliation struct {
	*target
	to     *destination
	reader *topicReader
	// sorted has the entries of the topic's records and of the relation's rows (compare.go).
	sorted *spill.Tally
	// numbered has each row of the relation, after its number and newRow. Before it comes the old row that it updates, if there is one.
	numbered *spill.Tally
	// kept has the numbers of the rows that the topic has already.
	kept roaring64.Bitmap
	// at is the Position of the relation's rows, and place follows the last of them.
	at    log.Position
	place feed.Place

	out   *output
	made  progress
	entry []byte
}

// The kinds of entries in reconciliation.numbered.
const (
	oldRow = iota
	newRow
)

// reconcileTopic reconciles the topic of a member that has stored no progress yet. It does nothing if the job's definition has changed.
func (j *job) reconcileTopic(ctx context.Context, m *catalog.Member, key *feed.Key) error {
	from := j.ledger.of(m).Place
	events, err := j.o.Bus.Subscribe(ctx, bus.Source{Relation: m.Relation, From: from, Key: key})
	if err != nil {
		return err
	}
	defer events.Close()
	if !j.definedBy(events.Catalog()) {
		return nil
	}
	r := &reconciliation{sorted: j.o.Bus.Feed.Tally(), numbered: j.o.Bus.Feed.Tally(), at: m.Since, place: from, out: newOutput()}
	defer r.sorted.Close()
	defer r.numbered.Close()
	if r.target, err = j.newTarget(events.Catalog(), m); err != nil {
		return err
	}
	if r.to, err = r.destination(ctx, m.Topic); err != nil {
		return err
	}
	r.reader = newTopicReader(events.Catalog(), r.records)
	if err := r.readRelation(ctx, events); err != nil {
		return err
	}
	if err := r.readTopic(ctx); err != nil {
		return err
	}
	// A place in a view is valid only if the view's rows there are durable, and so are the records that account for them.
	if r.records.Source.Kind == catalog.MaterializedView {
		if err := j.o.Views.FlushReached(events.Position(), m.Relation); err != nil {
			return err
		}
	}
	events.Close()
	if err := r.compare(ctx); err != nil {
		return err
	}
	if err := r.sendMissing(ctx); err != nil {
		return err
	}
	r.made.Place = r.place
	return j.ledger.commit(ctx, j.term.Log, r.out, map[delta.RelationID]*progress{m.ID: &r.made})
}

// readRelation takes in the rows of the member's copy.
func (r *reconciliation) readRelation(ctx context.Context, events *bus.Subscription) error {
	var number uint64
	var failed error
	add := func(p log.Partition, _ int64, key, value []byte, _ ...record.Header) {
		if failed == nil {
			failed = r.addRow(number, p.Index, key, value)
		}
	}
	return eachOfSnapshot(ctx, events, func(c *feed.Change) error {
		r.at, r.place = c.Position, c.Resume
		number++
		// A row without a record counts as missing, and its fault is reported when it is sent.
		if _, err := r.send(ctx, add, c, r.out.now, func(error) error { return nil }); err != nil {
			return err
		}
		if failed != nil {
			return failed
		}
		r.entry = row.EncodeRow(append(binary.BigEndian.AppendUint64(r.entry[:0], number), newRow), r.stored(c.After))
		return r.numbered.Add(r.entry, 1)
	})
}

// stored returns a row of the source with NULL in its hidden columns.
func (t *target) stored(visible row.Row) row.Row {
	all := make(row.Row, len(t.records.Source.Columns))
	for n, v := range visible {
		all[t.sourceColumns[n]] = v
	}
	return all
}

// eachOfSnapshot calls fn with the rows with which a subscription begins.
func eachOfSnapshot(ctx context.Context, events *bus.Subscription, fn func(*feed.Change) error) error {
	for ctx.Err() == nil {
		batch, err := events.Next()
		if err != nil || len(batch) == 0 {
			return err
		}
		for i := range batch {
			c := &batch[i].Change
			if c.Op != feed.Snapshot {
				return nil
			}
			if err := fn(c); err != nil || !c.Resume.Snapshot {
				return err
			}
		}
	}
	return ctx.Err()
}

// readTopic takes in the records that publications have written to the member's topic.
func (r *reconciliation) readTopic(ctx context.Context) error {
	topic := r.to.topic
	for i := range topic.Partitions {
		p := log.Partition{Topic: topic.ID, Index: i}
		bounds, err := r.o.Log.Bounds(p)
		if err != nil {
			return err
		}
		end, err := record.EachCommitted(ctx, r.o.Log, p, bounds.Start, func(one record.Record) error { return r.addRecord(i, one) })
		if err != nil {
			return err
		}
		if end < bounds.End {
			return errs.New(errs.Unavailable, "topic %q has an open transaction, after which its records cannot be read yet", topic.Name)
		}
	}
	if r.records.Member.Complete && !schemachange.IsComplete(r.o.Log, topic) {
		return errs.New(errs.Conflict, "retention has removed records of topic %q before they were compared with the new rows: set another topic", topic.Name)
	}
	return nil
}

// remove writes the delete of a row that the topic has. old is nil unless it was sent in Debezium's format.
func (r *reconciliation) remove(ctx context.Context, partition int32, key, old []byte) error {
	if !r.wanted[feed.Delete] || key == nil && len(old) == 0 {
		return nil
	}
	p, headers := log.Partition{Topic: r.to.topic.ID, Index: partition}, r.ownHeaders(r.at)
	e, isDebezium := r.to.encoder.(*debeziumEncoder)
	hasEnvelope := isDebezium && len(old) > 0
	if hasEnvelope {
		r.buffer = e.retraction(r.buffer[:0], parseImage(old), r.at, r.out.now)
		r.out.add(p, key, r.buffer, headers...)
	}
	if key != nil && (!hasEnvelope || r.publication.Is("tombstones")) {
		r.out.add(p, key, nil, headers...)
	}
	r.made.Changes++
	return r.flushIfFull(ctx)
}

// update notes that a row of the relation replaces an old row, which was sent in Debezium's format.
func (r *reconciliation) update(number uint64, old []byte) error {
	r.entry = append(append(binary.BigEndian.AppendUint64(r.entry[:0], number), oldRow), parseImage(old).row...)
	return r.numbered.Add(r.entry, 1)
}

// sendMissing writes the rows that the topic lacks.
func (r *reconciliation) sendMissing(ctx context.Context) error {
	faulty := func(err error) error {
		if r.publication.Option("on_fault") != catalog.SkipOnFault {
			return err
		}
		r.made.Skipped++
		return nil
	}
	op, source := feed.Snapshot, feed.ShapeOf(r.records.Source)
	if r.wanted[feed.Insert] {
		op = feed.Insert
	}
	e, _ := r.to.encoder.(*debeziumEncoder)
	return r.numbered.Each(func(entry []byte, _ int64) error {
		number, kind, content := binary.BigEndian.Uint64(entry), entry[8], entry[9:]
		if kind == oldRow {
			e.replaced = bytes.Clone(content)
			return nil
		}
		if r.kept.Contains(number) {
			return nil
		}
		one, err := rows.Decode(r.records.Source, content)
		if err != nil {
			return err
		}
		sent, err := r.send(ctx, r.out.addAt, &feed.Change{Op: op, After: source.Project(one), Position: r.at}, r.out.now, faulty)
		if e != nil {
			e.replaced = nil
		}
		if err != nil {
			return err
		}
		r.made.Changes += sent
		return r.flushIfFull(ctx)
	})
}

// flushIfFull appends the records so far, without progress.
func (r *reconciliation) flushIfFull(ctx context.Context) error {
	if r.out.size < appendBytes {
		return ctx.Err()
	}
	out := r.out
	r.out = newOutput()
	r.batch++ // The owner's privileges are checked again.
	return r.ledger.commit(ctx, r.term.Log, out, nil)
}

// digest stands for the bytes of a record's row, and its partition.
type digest [16]byte

func digestOf(partition int32, content []byte) digest {
	sum := sha256.Sum256(content)
	binary.BigEndian.PutUint32(sum[:], binary.BigEndian.Uint32(sum[:])^uint32(partition))
	return digest(sum[:])
}

// chain returns the digest of a list, from that of the list without its last element.
func (d digest) chain(last digest) digest { return digestOf(0, append(d[:], last[:]...)) }
