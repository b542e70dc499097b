package publish

import (
	"bytes"
	"context"
	"strconv"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// target is where and how the events of one member are written.
type target struct {
	topic   log.Topic
	shape   *feed.Shape
	encoder encoder
	wanted  map[feed.Op]bool
	// webhook keeps all records in one partition, also when the topic gets more.
	webhook, tombstones bool
	// headers begin with that of the position at.
	headers     []record.Header
	at          log.Position
	key, buffer []byte
}

// recordWriter takes a record. It keeps none of its arguments.
type recordWriter func(p log.Partition, key, value []byte, headers ...record.Header)

func wantedOps(pub *catalog.Publication) map[feed.Op]bool {
	wanted := map[feed.Op]bool{feed.Snapshot: true}
	for _, op := range []feed.Op{feed.Insert, feed.Update, feed.Delete} {
		wanted[op] = pub.Publishes(string(op))
	}
	return wanted
}

func webhookID(pub *catalog.Publication) []byte { return strconv.AppendUint(nil, uint64(pub.ID), 10) }

// recordHeaders returns the headers of a publication's records, with the position left empty.
func recordHeaders(pub *catalog.Publication) []record.Header {
	headers := []record.Header{{Key: []byte(positionHeader)}}
	if pub.Endpoint != "" {
		headers = append(headers, record.Header{Key: []byte(webhookHeader), Value: webhookID(pub)})
	}
	return headers
}

// aim brings a target up to date.
func (j *job) aim(ctx context.Context, t *target, m *catalog.Member, shape *feed.Shape) error {
	topic, err := findTopic(j.o.Log, m.Topic)
	if t.topic = topic; err != nil || t.shape == shape {
		return err
	}
	pub := j.publication
	*t = target{topic: topic, shape: shape, wanted: wantedOps(pub), webhook: pub.Endpoint != "", tombstones: pub.Is("tombstones"), headers: recordHeaders(pub), key: []byte{}}
	switch pub.Option("format") {
	case "avro":
		t.encoder, err = newAvro(ctx, j.term.Schemas, m.Topic, shape.Schema)
	case "debezium":
		database, _ := j.o.Catalog.Current().DatabaseByID(max(pub.Database, catalog.DatabaseID))
		t.encoder = newDebezium(pub, database.Name, m, shape, j.timeOf)
	default:
		t.encoder = newJSON(shape.Schema)
	}
	return err
}

// keyOf returns the record key of a row, which lasts until the next call; nil when the shape has none.
func (t *target) keyOf(r row.Row) []byte {
	if len(t.shape.Schema.Key) == 0 {
		return nil
	}
	t.key = t.encoder.key(t.key[:0], r)
	return t.key
}

// movesKey reports whether an update gives its row another record key. Equal values may have different texts, as '1 day' and '24 hours' do.
func (t *target) movesKey(c *feed.Change) bool {
	if c.Op != feed.Update || c.Before == nil {
		return false
	}
	t.buffer = append(t.buffer[:0], t.keyOf(c.Before)...)
	return !bytes.Equal(t.buffer, t.keyOf(c.After))
}

// write adds the records of a change, if the publication wants it.
func (t *target) write(add recordWriter, c *feed.Change, now int64) {
	if !t.wanted[c.Op] {
		return
	}
	if c.Position != t.at {
		t.at, t.headers[0].Value = c.Position, []byte(c.Position.String())
	}
	key, partition := t.keyOf(c.Row()), log.Partition{Topic: t.topic.ID}
	if !t.webhook {
		partition.Index = ingest.PartitionOf(key, t.topic.Partitions)
	}
	value := t.encoder.value(t.buffer[:0], c, now)
	if add(partition, key, value, t.headers...); value != nil {
		t.buffer = value
	}
	if c.Op == feed.Delete && value != nil && key != nil && t.tombstones {
		add(partition, key, nil, t.headers...)
	}
}
