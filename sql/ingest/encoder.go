package ingest

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// batchBytes is the size at which an encoder begins a new batch. Kafka's own producers treat that size as large.
const batchBytes = 1 << 20

// Encoder turns the changes of one SQL transaction into Kafka record batches, one sequence for each partition, in the order given. A row
// becomes a JSON value, with its primary key as the record's key, and a delete becomes a tombstone. Committed is the inverse.
type Encoder struct {
	// marksProducer says that the next record needs producerHeader if it begins a batch.
	marksProducer bool
	// Codec compresses the batches.
	Codec record.Codec
	// Rewritten has the relations whose rows were all copied by ALTER TABLE. Their records get rewrittenHeader.
	Rewritten map[delta.RelationID]bool
	// Replicated says that a subscription writes the records. The first of each batch gets replicatedHeader.
	Replicated bool
	// DeletedTopics has the ids of the topics that the transaction deletes. Their raw records are left out, as a dropped table's rows are.
	DeletedTopics []string
	// EventsInOrder begins a new batch whenever a keyed stream's next event goes to another partition. The batches of an append take effect
	// one after the other, so every reader then gets the events in the order of writing. An Encoder with this option must be read with
	// Finish, not with Take.
	EventsInOrder bool
	// Follow, if it is not nil, returns the definition by whose options a relation's records are keyed and partitioned.
	Follow func(*catalog.Relation) *catalog.Relation
	// Envelope, if it is not nil, belongs to the record of the next row. It also needs Finish.
	Envelope *Envelope

	now            int64
	partitions     func(log.TopicID) int32
	writers        map[log.Partition]*partitionWriter // the last of each partition
	order          []*partitionWriter
	lastEvent      map[log.TopicID]*partitionWriter
	relation       *catalog.Relation // of the last row
	layout         *recordLayout     // of that relation
	partitionCount int32             // partitions of its topic
	decoded        Decoded
	buf, key       []byte
	size           int
	roundRobin     int64 // counts the rows without a key, which go to the partitions round-robin
}

// recordLayout has everything that is derived once from a relation's definition in order to write its rows as records.
type recordLayout struct {
	// refusal is set if SQL must write no record.
	refusal error

	rel    *catalog.Relation
	schema *row.Schema
	json   *jsonrow.Encoder
	// shardKey is the column whose hash places a sharded stream's row in one of shardPartitions partitions, or -1.
	shardKey        int
	shardPartitions int32
	// keyFormat and partitioner are a table's options, or "" for the defaults.
	keyFormat, partitioner string
	// headerColumns and headerKeyColumns are the columns that go into valuesHeader, for a row and for a tombstone.
	headerColumns, headerKeyColumns []int
	metadata                        *Metadata
	// isTimedByPartition is set for a stream in which each of several partitions holds the watermark.
	isTimedByPartition bool
}

// layoutCache caches layouts by relation id, because building one costs more than encoding a small transaction.
var layoutCache [1021]atomic.Pointer[recordLayout]

func recordLayoutOf(rel *catalog.Relation) *recordLayout {
	slot := &layoutCache[uint32(rel.ID)%uint32(len(layoutCache))]
	s := slot.Load()
	if s == nil || s.rel != rel {
		schema := systemColumnsOf(rel).hide(rel.RowSchema())
		shardKey := hashedColumn(rel)
		s = &recordLayout{
			rel:              rel,
			schema:           schema,
			json:             jsonrow.NewEncoder(schema),
			shardKey:         shardKey,
			shardPartitions:  rel.ShardPartitions(),
			keyFormat:        writtenFormat(rel),
			partitioner:      rel.Options[mapping.Partitioner],
			headerColumns:    headerColumnsOf(schema),
			headerKeyColumns: headerKeyColumnsOf(schema),
			metadata:         MetadataOf(rel),
			refusal:          checkFit(rel),
		}
		s.isTimedByPartition = rel.Options["watermark"] != "" && rel.Partitions > 1 && rel.Mapping >= catalog.ExactSemantics
		if s.keyFormat != "" { // A replay parses only the default (canonical) key format, so a tombstone must have its key in a header too.
			s.headerKeyColumns = schema.Key
		}
		slot.Store(s)
	}
	return s
}

// partitionWriter collects the record batches for one partition.
type partitionWriter struct {
	partition log.Partition
	builder   record.Builder
	batches   [][]byte
	records   int32
	number    int // its index in Encoder.order
}

// writerPool pools the per-partition batch builders. A builder keeps its buffer, which would otherwise grow step by step for each commit.
var writerPool = sync.Pool{New: func() any { return new(partitionWriter) }}

// NewEncoder returns an encoder whose records have the timestamp now. partitions returns a topic's partition count, and rows estimates the
// number of rows.
func NewEncoder(now time.Time, partitions func(log.TopicID) int32, rows int) *Encoder {
	return &Encoder{decoded: Decoded{FromSQL: true, Changes: make([]RecordChange, 0, rows)}, now: now.UnixMilli(), partitions: partitions,
		key: make([]byte, 0, 64), buf: make([]byte, 0, 256), writers: map[log.Partition]*partitionWriter{}}
}

func (e *Encoder) add(p log.Partition, key, value []byte, headers ...record.Header) (index int32, err error) {
	return e.addAt(e.now, p, key, value, headers...)
}

func (e *Encoder) addAt(timestamp int64, p log.Partition, key, value []byte, headers ...record.Header) (index int32, err error) {
	s := e.writers[p]
	if s == nil {
		s = e.openWriter(p)
	}
	if s.builder.Size()+len(key)+len(value) > batchBytes && s.builder.Count() > 0 {
		if err := s.finishBatch(); err != nil {
			return 0, err
		}
	}
	if e.marksProducer && s.builder.Count() == 0 {
		headers = append(slices.Clip(headers), record.Header{Key: []byte(producerHeader)})
	}
	if e.Replicated && s.builder.Count() == 0 && p.Topic != log.CatalogTopicID {
		headers = append(slices.Clip(headers), flagHeader(replicatedHeader))
	}
	e.marksProducer = false
	s.builder.Add(timestamp, key, value, headers...)
	s.records++
	e.size += len(key) + len(value)
	return s.records - 1, nil
}

// openWriter begins a new sequence of batches for a partition.
func (e *Encoder) openWriter(p log.Partition) *partitionWriter {
	s := writerPool.Get().(*partitionWriter)
	s.partition, s.builder.Codec, s.number = p, e.Codec, len(e.order)
	e.writers[p] = s
	e.order = append(e.order, s)
	return s
}

// addRow is addAt for a record of the last row's relation.
func (e *Encoder) addRow(timestamp int64, p log.Partition, key, value []byte, headers []record.Header) (index int32, err error) {
	if e.Envelope != nil {
		return e.addEnclosed(timestamp, p, key, value, headers)
	}
	if e.EventsInOrder && e.partitionCount > 1 && e.layout.rel.Events != nil {
		if last := e.lastEvent[p.Topic]; last == nil || last.partition != p {
			if e.lastEvent == nil {
				e.lastEvent = map[log.TopicID]*partitionWriter{}
			}
			e.lastEvent[p.Topic] = e.openWriter(p)
		}
	}
	return e.addAt(timestamp, p, key, value, headers...)
}

// hugeBatch is the size from which a batch is always compressed. The log takes batches below 32 MiB, and JSON doubles a bytea.
const hugeBatch = 31 << 20

func (s *partitionWriter) finishBatch() error {
	if codec := s.builder.Codec; codec == record.None && s.builder.Size() > hugeBatch {
		s.builder.Codec = record.Gzip // the other codecs do not shrink random hexadecimal digits
		defer func() { s.builder.Codec = codec }()
	}
	b, err := s.builder.Build()
	s.batches = append(s.batches, b)
	return err
}

// Catalog adds a catalog record.
func (e *Encoder) Catalog(r *catalog.Record) error {
	value, err := r.Encode()
	if err == nil {
		_, err = e.add(log.Partition{Topic: log.CatalogTopicID}, r.Key(), value)
	}
	return err
}

// Row adds the change of one row of rel. key is its heap key, or nil for an append-only relation. r is the new row, or nil for a delete,
// which needs old for its canonical key.
func (e *Encoder) Row(rel *catalog.Relation, key []byte, old, r row.Row) error {
	index, err := e.Record(rel, old, r)
	ch := RecordChange{Relation: rel, Key: key, Row: r, Index: index}
	if r != nil {
		e.buf = row.EncodeRow(e.buf[:0], r)
		ch.Encoded = slices.Clone(e.buf)
	}
	e.decoded.Changes = append(e.decoded.Changes, ch)
	return err
}

// Replaces records which row the heap has at the key of the last call of Row. A nil old means that it has none.
func (e *Encoder) Replaces(old []byte) {
	c := &e.decoded.Changes[len(e.decoded.Changes)-1]
	c.Old, c.OldKnown = old, true
}

// Record is Row without keeping the typed row, or any reference to old and r. It returns the record's index in its partition's batches.
func (e *Encoder) Record(rel *catalog.Relation, old, r row.Row) (index int32, err error) {
	if rel == Rejections {
		return e.addRejection(r)
	} else if rel == RawRecords {
		return e.addRaw(r)
	}
	// A transaction writes a keyed stream under its AsTable definition, whose field Stream leads back to the stream.
	if rel = cmp.Or(rel.Stream, rel); e.relation != rel {
		followed := rel
		if e.Follow != nil {
			followed = e.Follow(rel)
		}
		e.relation, e.layout, e.partitionCount = rel, recordLayoutOf(followed), e.partitions(rel.Topic)
	}
	s := e.layout
	if s.refusal != nil {
		return 0, s.refusal
	}
	if rel.Events != nil && r == nil {
		return e.eraseEvent(old)
	}
	p, recordKey, value, headers, err := e.compose(old, r)
	if err != nil {
		return 0, err
	}
	if s.metadata != nil {
		return e.addWithMetadata(r, p, recordKey, value, headers)
	}
	return e.addRow(e.now, p, recordKey, value, headers)
}

// compose returns the parts of the record of a change, by e.layout. They are valid until the next call.
func (e *Encoder) compose(old, r row.Row) (p log.Partition, recordKey, value []byte, headers []record.Header, err error) {
	s, rel := e.layout, e.layout.rel
	src := r
	if src == nil {
		src = old
	}
	if rel.Keyed() {
		if recordKey, err = appendKey(e.key[:0], s.schema, s.keyFormat, src); err != nil {
			return p, nil, nil, nil, err
		}
		e.key = recordKey
	}
	p = log.Partition{Topic: rel.Topic, Index: PartitionBy(s.partitioner, recordKey, e.partitionCount)}
	if s.shardKey >= 0 && r != nil {
		e.key = AppendShardKey(e.key[:0], s.schema.Columns[s.shardKey].Type, r[s.shardKey])
		recordKey, p.Index = e.key, PartitionBy(rel.Partitioner, e.key, s.shardPartitions)
	} else if rel.Partitioner == catalog.ByPartition && rel.Kind == catalog.Table { // The shard key is the number of the partition.
		column, _ := rel.ShardKey()
		p.Index = int32(src[column].Int())
	} else if rel.Partitioner == catalog.ByPartition {
		e.roundRobin++
		p.Index = int32((e.now + e.roundRobin) % int64(max(e.partitionCount, 1)))
	}
	if r != nil {
		e.buf = s.json.AppendJSON(e.buf[:0], r)
		value = e.buf
		headers = withValues(AppendJSONNulls(nil, s.schema, r), s.headerColumns, r)
		if rel.Events != nil {
			headers = withRevision(headers, r[rel.Events.Revision].Int())
		}
		if e.Rewritten[rel.ID] {
			headers = append(headers, flagHeader(rewrittenHeader))
		}
	} else {
		headers = withTextKey(withValues(nil, s.headerKeyColumns, old), recordKey)
	}
	return p, recordKey, value, headers, nil
}

// Finish returns the batches and their typed rows. The Encoder must not be used afterwards.
func (e *Encoder) Finish() ([]log.PartitionBatch, *Decoded, error) {
	batches := make([]log.PartitionBatch, 0, len(e.order))
	for _, s := range e.order {
		p := s.partition
		if err := s.finishBatch(); err != nil {
			return nil, nil, err
		}
		batches = append(batches, log.PartitionBatch{Partition: p, Batch: join(s.batches)})
		delete(e.writers, p)
		if e.size <= batchBytes { // The pool must not keep large buffers.
			s.batches, s.records = nil, 0
			writerPool.Put(s)
		}
	}
	return batches, new(e.decoded), nil // a copy, so that the log does not keep the whole encoder alive
}

// Size is about how many bytes of records there are.
func (e *Encoder) Size() int { return e.size }

// Take returns the batches so far and empties the Encoder. Each element of rounds is one append, with at most one record batch for each
// partition, as the log requires of an idempotent producer. They must be written in order.
func (e *Encoder) Take() (rounds [][]log.PartitionBatch, err error) {
	// Only the partitions that are still being written keep their buffers, or a transaction would hold one for each of its relations.
	maps.DeleteFunc(e.writers, func(_ log.Partition, s *partitionWriter) bool { return s.records == 0 })
	e.order = slices.DeleteFunc(e.order, func(s *partitionWriter) bool { return s.records == 0 })
	for _, s := range e.order {
		p := s.partition
		if s.builder.Count() > 0 {
			err = s.finishBatch()
		}
		if err != nil {
			return nil, err
		}
		for i, b := range s.batches {
			if i == len(rounds) {
				rounds = append(rounds, nil)
			}
			rounds[i] = append(rounds[i], log.PartitionBatch{Partition: p, Batch: b})
		}
		s.batches, s.records = nil, 0
	}
	e.size, e.decoded.Changes = 0, nil
	return rounds, nil
}

// join concatenates parts, without a copy if there is only one.
func join(parts [][]byte) []byte {
	if len(parts) == 1 {
		return parts[0]
	}
	return slices.Concat(parts...)
}

// PartitionOf is where Kafka's Java client puts a key in a topic of n partitions.
func PartitionOf(key []byte, n int32) int32 {
	if n <= 1 {
		return 0
	}
	return int32(Murmur2(key)&0x7fffffff) % n
}

// Murmur2 is the hash by which Kafka's Java client spreads keys over partitions
// (org.apache.kafka.common.utils.Utils.murmur2), so that SQL and Kafka clients put a key into the same one.
func Murmur2(data []byte) uint32 {
	const m, r = 0x5bd1e995, 24
	h := uint32(0x9747b28c) ^ uint32(len(data))
	for ; len(data) >= 4; data = data[4:] {
		k := uint32(data[0]) | uint32(data[1])<<8 | uint32(data[2])<<16 | uint32(data[3])<<24
		k *= m
		k ^= k >> r
		k *= m
		h *= m
		h ^= k
	}
	switch len(data) {
	case 3:
		h ^= uint32(data[2]) << 16
		fallthrough
	case 2:
		h ^= uint32(data[1]) << 8
		fallthrough
	case 1:
		h ^= uint32(data[0])
		h *= m
	}
	h ^= h >> 13
	h *= m
	return h ^ h>>15
}
