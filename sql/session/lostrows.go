package session

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file finds out whether a table or stream had only been added to, by records that are all in its rows, when a role got its
// privileges. Its topic then has nothing that the role could not select, and the grant opens it.

const (
	// maxRecordsBeforeGrant and maxEventsBeforeGrant bound the records of a table and of a stream that are read, while a consumer's first
	// fetch waits. The keys of a table are kept in memory meanwhile.
	maxRecordsBeforeGrant, maxEventsBeforeGrant = 100_000, 1_000_000
	// lostRowsWithin bounds the time for that, in which the schema registry may be asked.
	lostRowsWithin = 20 * time.Second
)

// topicUntil is the records of a topic up to a Position.
type topicUntil struct {
	topic log.TopicID
	at    log.Position
}

// errMayHaveLost ends the search for a changed or deleted row.
var errMayHaveLost = errors.New("a row may have been changed or deleted")

// mayHaveLostRows implements auth.Guard.MayHaveLostRows. Each fetch of a consumer asks it, so a result is remembered. A failure is not.
func (d *Database) mayHaveLostRows(rel *catalog.Relation, at log.Position) bool {
	if lost, ok := d.lostRows.Load(topicUntil{rel.Topic, at}); ok {
		return lost.(bool)
	}
	ctx, cancel := context.WithTimeout(context.Background(), lostRowsWithin)
	defer cancel()
	check := d.checkOnlyAdded
	if rel.Kind == catalog.Stream {
		check = d.checkNoEventWasGone
	}
	err := d.checkAllWereRows(ctx, rel, at)
	if err == nil {
		err = check(ctx, rel, at)
	}
	if err == nil {
		err = d.checkAllFieldsHaveColumns(ctx, rel, at)
	}
	if err == nil || errors.Is(err, errMayHaveLost) {
		d.lostRows.Store(topicUntil{rel.Topic, at}, err != nil)
	}
	return err != nil
}

// checkAllWereRows fails with errMayHaveLost if a record of a table or stream had been rejected or aborted by a Position.
func (d *Database) checkAllWereRows(ctx context.Context, rel *catalog.Relation, at log.Position) error {
	topic, _ := d.o.Log.TopicByID(rel.Topic)
	for i := range topic.Partitions {
		partition := log.Partition{Topic: rel.Topic, Index: i}
		ofRejected, err := d.firstRejected(ctx, rel.Topic, at, i, 0)
		ofAbort, abortErr := d.firstAbort(partition)
		if err := cmp.Or(err, abortErr); err != nil {
			return err
		}
		first := min(ofRejected, ofAbort)
		if first == noOffset {
			continue
		}
		if end, err := d.o.Log.EndAt(partition, at); err != nil || first < end {
			return cmp.Or(err, errMayHaveLost)
		}
	}
	return nil
}

// noOffset is later than every offset.
const noOffset = math.MaxInt64

// firstRejected returns the offset of a partition's first rejected record from an offset on, or noOffset. It knows at least the records up to
// a Position.
func (d *Database) firstRejected(ctx context.Context, topic log.TopicID, at log.Position, partition int32, from int64) (int64, error) {
	held, err := d.o.Versions.AcquireFor(ctx, views.Need{At: slices.MinFunc([]log.Position{at, d.o.Log.End()}, log.Position.Compare)})
	if err != nil {
		return 0, err
	}
	defer func() { _ = held.Release() }()             // The version is only read.
	declared, ok := held.Value.Catalog.ByTopic(topic) // A rewrite gives it another id.
	if !ok {
		return 0, errs.New(errs.NotFound, "the relation of topic %v does not exist", topic)
	}
	rejected, ok := held.Value.Catalog.RejectedOf(declared.ID)
	if !ok { // It is internal, and no client produces to it.
		return noOffset, nil
	}
	if err := held.Value.Tables.Await(ctx, rejected.ID); err != nil {
		return 0, err
	}
	it := held.Value.Tables.Scan(rejected.ID, ingest.KeyOfRejected(rejected, partition, from), ingest.KeyOfRejected(rejected, partition, noOffset), false)
	defer func() { _ = it.Close() }() // Err has its failures.
	if !it.Next() {
		return noOffset, it.Err()
	}
	r, err := rows.Decode(rejected, it.Value())
	if err != nil {
		return 0, err
	}
	return r[rejected.Key[1]].Int(), nil
}

// firstAbort returns the offset of the marker of a partition's first aborted transaction, or noOffset.
func (d *Database) firstAbort(p log.Partition) (int64, error) {
	bounds, _ := d.o.Log.Bounds(p) // a partition that does not exist yet has no records
	for from := bounds.Start; from < bounds.End; {
		aborted, upTo, err := d.o.Log.Aborted(p, from, bounds.End)
		if err != nil {
			return 0, err
		}
		if len(aborted) > 0 {
			return aborted[0].Last, nil
		}
		from = max(upTo, from+1)
	}
	return noOffset, nil
}

// checkOnlyAdded fails with errMayHaveLost unless each record of a table up to a Position has added a row with a key of its own.
func (d *Database) checkOnlyAdded(ctx context.Context, rel *catalog.Relation, at log.Position) error {
	then := rel
	for _, layout := range d.o.Catalog.Layouts(rel) {
		if !at.Less(layout.From) {
			then = layout.Relation
		}
	}
	// A rewrite may give a row another key, and the action of a foreign key may change a row without a record.
	changesUnseen := then.Replaces != 0 || slices.ContainsFunc(rel.ForeignKeys, func(fk catalog.ForeignKey) bool {
		acts := func(a catalog.Action) bool { return a != catalog.NoAction && a != catalog.Restrict }
		return acts(fk.OnDelete) || acts(fk.OnUpdate)
	})
	codec, err := d.o.Codec(then)
	if err != nil {
		return err
	}
	keys := addedKeys{rel: then, codec: codec, finder: ingest.NewKeyFinder(d.o.Catalog, then, d.o.Codec), seen: map[string]bool{}}
	err = d.eachRecord(ctx, rel.Topic, at, maxRecordsBeforeGrant, func(r record.Record, p log.Partition, start int64) error {
		if changesUnseen || start > 0 {
			return errMayHaveLost
		}
		return keys.add(r, log.Effect{Partition: p, Position: at})
	})
	return cmp.Or(keys.finder.Err(), err)
}

// checkAllFieldsHaveColumns fails with errMayHaveLost if a record up to a Position has a field that no row shows.
func (d *Database) checkAllFieldsHaveColumns(ctx context.Context, rel *catalog.Relation, at log.Position) error {
	fields, err := ingest.NewFieldChecker(rel, d.o.Codec)
	if err != nil {
		return err
	}
	return d.eachRecord(ctx, rel.Topic, at, maxEventsBeforeGrant, func(r record.Record, _ log.Partition, _ int64) error {
		isUnknown, err := fields.HasUnknownField(r)
		if err == nil && isUnknown {
			return errMayHaveLost
		}
		return err
	})
}

// eachRecord visits the records that a topic still has up to a Position, each with its partition and that partition's first offset. It
// fails with errMayHaveLost if there are more than most.
func (d *Database) eachRecord(ctx context.Context, id log.TopicID, at log.Position, most int64, visit func(record.Record, log.Partition, int64) error) error {
	topic, _ := d.o.Log.TopicByID(id)
	var it record.Iterator
	for i := range topic.Partitions {
		partition := log.Partition{Topic: id, Index: i}
		end, endErr := d.o.Log.EndAt(partition, at)
		bounds, err := d.o.Log.Bounds(partition)
		if err := cmp.Or(endErr, err); err != nil {
			return err
		}
		if end <= bounds.Start {
			continue
		}
		if most -= end - bounds.Start; most < 0 {
			return errMayHaveLost
		}
		reader := record.NewReader(d.o.Log, partition, bounds.Start, end)
		for err == nil && reader.Next(ctx) {
			batch := reader.Batch()
			if batch.Control() {
				continue
			}
			for err = it.Reset(batch); err == nil && it.Next(); {
				err = visit(it.Record(), partition, bounds.Start)
			}
			err = cmp.Or(err, it.Err())
		}
		if err := cmp.Or(reader.Err(), err); err != nil {
			return err
		}
	}
	return nil
}

// checkNoEventWasGone fails with errMayHaveLost if the topic of a stream may have an event that had been erased or had expired by a Position.
func (d *Database) checkNoEventWasGone(_ context.Context, rel *catalog.Relation, at log.Position) error {
	erasures, _ := d.o.Catalog.SplitErasures(at)
	if slices.ContainsFunc(erasures, func(e *catalog.Erasure) bool { return e.Topic == rel.Topic }) {
		return errMayHaveLost
	}
	timeOf := func(p log.Position) (time.Time, bool) {
		return log.TimeAfter(d.o.Log, log.Position{Epoch: p.Epoch, Sequence: p.Sequence - 1})
	}
	topic, _ := d.o.Log.TopicByID(rel.Topic)
	for i := int32(0); i < topic.Partitions && rel.Expires(); i++ {
		partition := log.Partition{Topic: rel.Topic, Index: i}
		bounds, err := d.o.Log.Bounds(partition)
		if err != nil {
			return err
		}
		if bounds.Start == bounds.End {
			continue
		}
		oldest, err := d.o.Log.PositionOf(partition, bounds.Start)
		if err != nil {
			return err
		}
		if at.Less(oldest) {
			continue
		}
		arrived, hasArrival := timeOf(oldest)
		if granted, ok := timeOf(at); !ok || !hasArrival || arrived.UnixMicro() <= rel.Horizon(granted) {
			return errMayHaveLost
		}
	}
	return nil
}

// addedKeys are the keys of a table's records.
type addedKeys struct {
	rel    *catalog.Relation
	codec  *ingest.Codec
	finder *ingest.KeyFinder
	seen   map[string]bool
}

// add notes the key of a record. It fails with errMayHaveLost for a deletion, and for a key that is not new or cannot be read.
func (k *addedKeys) add(r record.Record, effect log.Effect) error {
	key := r.Key // A table without a primary key has its hidden key there.
	if k.rel.ErasableKey() != nil {
		if digest := k.finder.Digest(r, effect); digest != (log.KeyDigest{}) {
			key = digest[:]
		} else if key != nil {
			return errMayHaveLost
		}
	}
	if r.Value == nil || key != nil && k.seen[string(key)] {
		return errMayHaveLost
	}
	if key == nil {
		if isTruncate, err := k.codec.IsTruncateEvent(r, effect.Partition.Index); isTruncate || err != nil {
			return cmp.Or(err, errMayHaveLost)
		}
	}
	k.seen[string(key)] = true
	return nil
}
