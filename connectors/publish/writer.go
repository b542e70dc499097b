package publish

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// gatherFor is the pause between two readings, in which the commits of a busy server gather into one append.
	gatherFor = 10 * time.Millisecond
	// flushEvery is that pause after the views' heap was flushed: each flush makes a file that has to be compacted.
	flushEvery = 500 * time.Millisecond
	// storeEvery is how often the places of members without changes are stored, so that history behind them can go.
	storeEvery = time.Minute
)

// The headers of records.
const (
	positionHeader = "miracledb.position"
	// webhookHeader has the id of the publication whose webhook gets the record. Others may write to the same topic.
	webhookHeader = "miracledb.webhook"
	errorHeader   = "miracledb.error"
)

// writer writes the events of a job's members to their topics.
type writer struct {
	*job
	events  *bus.Subscription
	targets []target // by member
	// stored is when the places of all members were stored last, flushed when the views' heap was flushed last.
	stored, flushed time.Time
}

// target is where and how the events of one member are written.
type target struct {
	topic   log.Topic
	shape   *feed.Shape
	encoder encoder
}

// write runs until it fails; nil: the publication has another definition.
func (j *job) write(ctx context.Context) error {
	sources := make([]bus.Source, len(j.members))
	for i, m := range j.members {
		sources[i] = bus.Source{Relation: m.Relation, From: j.ledger.of(m).Place}
	}
	events, err := j.o.Bus.Subscribe(ctx, sources...)
	if err != nil {
		return err
	}
	defer events.Close()
	w := &writer{job: j, events: events, targets: make([]target, len(sources))}
	for seen := (*catalog.Snapshot)(nil); seen == events.Catalog() || j.definedBy(events.Catalog()); {
		seen = events.Catalog()
		if err := w.catchUp(ctx); err != nil {
			return err
		}
		j.written.Store(new(events.Position()))
		clock.Sleep(ctx, max(gatherFor, flushEvery-time.Since(w.flushed)))
		if err := events.Advance(ctx, true); err != nil {
			return err
		}
	}
	return nil
}

// catchUp writes all events up to the subscription's Position.
func (w *writer) catchUp(ctx context.Context) error {
	for ctx.Err() == nil {
		batch, err := w.events.Next()
		if err != nil {
			return err
		}
		out := newOutput()
		counts, err := w.encode(ctx, out, batch)
		if err == nil {
			err = w.commit(ctx, out, counts)
		}
		if err != nil {
			return err
		}
		if w.report(&w.writeFault, nil); len(batch) == 0 {
			return nil
		}
	}
	return ctx.Err()
}

// encode adds the records of events to out, and counts the changes of each member.
func (w *writer) encode(ctx context.Context, out *output, batch []bus.Event) (map[int]int64, error) {
	pub, counts := w.publication, map[int]int64{}
	wanted := map[feed.Op]bool{feed.Snapshot: true}
	for _, op := range []feed.Op{feed.Insert, feed.Update, feed.Delete} {
		wanted[op] = pub.Publishes(string(op))
	}
	headers := []record.Header{{Key: []byte(positionHeader)}}
	if pub.Endpoint != "" {
		headers = append(headers, record.Header{Key: []byte(webhookHeader), Value: w.webhookID()})
	}
	var at log.Position
	key, buffer := []byte{}, []byte{}
	for i := range batch {
		e, t := &batch[i], &w.targets[batch[i].Source]
		if !wanted[e.Op] {
			continue
		}
		if counts[e.Source]++; counts[e.Source] == 1 {
			if err := w.prepare(ctx, t, w.members[e.Source], e.Shape); err != nil {
				return nil, fmt.Errorf("%s: %w", e.Shape.Relation.Name, err)
			}
		}
		if e.Position != at {
			at, headers[0].Value = e.Position, []byte(e.Position.String())
		}
		var recordKey []byte
		if len(e.Shape.Schema.Key) > 0 {
			key = t.encoder.key(key[:0], e.Row())
			recordKey = key
		}
		partition := log.Partition{Topic: t.topic.ID}
		if pub.Endpoint == "" { // a webhook reads one partition, also when the topic gets more
			partition.Index = ingest.PartitionOf(recordKey, t.topic.Partitions)
		}
		value := t.encoder.value(buffer[:0], &e.Change, out.now)
		if out.add(partition, recordKey, value, headers...); value != nil {
			buffer = value
		}
		if e.Op == feed.Delete && value != nil && recordKey != nil && pub.Is("tombstones") {
			out.add(partition, recordKey, nil, headers...)
		}
	}
	return counts, nil
}

func (j *job) webhookID() []byte { return strconv.AppendUint(nil, uint64(j.publication.ID), 10) }

// prepare checks the owner's rights and brings a target up to date.
func (w *writer) prepare(ctx context.Context, t *target, m *catalog.Member, shape *feed.Shape) (err error) {
	if err := w.o.Allowed(w.publication.OwnerID(), shape.Relation, m.Topic); err != nil {
		return err
	}
	if t.topic, err = findTopic(w.o.Log, m.Topic); err != nil || t.shape == shape {
		return err
	}
	switch t.shape = shape; w.publication.Option("format") {
	case "avro":
		t.encoder, err = newAvro(ctx, w.term.Schemas, m.Topic, shape.Schema)
	case "debezium":
		database, _ := w.events.Catalog().DatabaseByID(max(w.publication.Database, catalog.DatabaseID))
		t.encoder = newDebezium(w.publication.Name, database.Name, m.Tag, shape, w.timeOf)
	default:
		t.encoder = newJSON(shape.Schema)
	}
	return err
}

// commit appends the records together with the places of the members that they are of.
func (w *writer) commit(ctx context.Context, out *output, counts map[int]int64) error {
	all := time.Since(w.stored) >= storeEvery
	if all {
		w.stored = time.Now()
	}
	made, views := map[delta.RelationID]*progress{}, false
	for i, m := range w.members {
		if all || counts[i] > 0 {
			made[m.ID] = &progress{Place: w.events.Place(i), Changes: w.ledger.of(m).Changes + counts[i]}
			rel, _ := w.events.Catalog().ByID(m.Relation)
			views = views || rel.Kind == catalog.MaterializedView
		}
	}
	if len(made) == 0 {
		return nil
	}
	if views && w.o.Views.DurablePosition().Less(w.events.Position()) {
		w.flushed = time.Now()
		if err := w.o.Views.Flush(); err != nil {
			return err
		}
	}
	return w.ledger.commit(ctx, w.term.Log, out, made)
}
