package broker

import (
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/segment"
	"github.com/miracledb/miracledb/log/topics"
)

// item is the unit that the log orders, writes to the journal and then shows to readers. It has an append, or some events (other changes of the
// log's state), or both.
type item struct {
	entry log.Entry
	parts []batchInfo // one per batch of entry
	// topics are the creations, changes and drops of topics that the append makes through its records in the catalog topic.
	topics []log.TopicRecord
	// events are state changes that take effect together with the append, if there is one. encoded is their form in the journal.
	events  []event
	encoded []byte
	join    bool // a batch may add its partition to its transaction without AddPartitionsToTxn (KIP-890)
	bulk    bool // The append is a piece of a log.Bulk, which is too large for memory.
	// restored is set for an append from a backup. It may have several batches of one producer for a partition, because a backup of an external
	// Kafka cluster can contain such appends.
	restored bool
	size     int64
	// decompressed is the memory of the batches' decompressed forms, which the budget counts beside size.
	decompressed int64
	largest      int // bytes of the largest record batch
	ticket       *log.Ticket
}

// batchInfo is what the log has parsed or learned of one log.PartitionBatch of an append.
type batchInfo struct {
	maxTimestamp  int64
	producer      producerBatch
	transactional bool
	marker        marker
	read          *parsedRecords // nil if the records' keys and headers are not needed
	// checked says that maxTimestamp is known to match the records. Earlier releases stored the client's claim without a check.
	checked bool
	// fromZero is set for the first restored batch of a partition whose start offset stays 0, even if the batch begins at a higher offset.
	fromZero bool
	// written is the batch's place in its segment, if the batch was synced there instead of being copied into the journal (once.go). Otherwise it
	// is nil.
	written *segment.Place
}

// producerBatch has the fields of a batch that identify it to an idempotent producer. id is -1 if there is no such producer.
type producerBatch struct {
	id          int64
	epoch       int16
	first, last int32 // the sequence numbers of its first and last record
}

// newEvents returns an item that has only events.
func newEvents(events ...event) *item {
	return &item{events: events, encoded: encodeEvents(events)}
}

// complete finishes the item's ticket with err, unless the item has no ticket or it is already done.
func (it *item) complete(err error) {
	if it.ticket == nil {
		return
	}
	select {
	case <-it.ticket.Done():
	default:
		it.ticket.Complete(err)
	}
}

// budgeted returns the bytes that the item holds of the budget.
func (it *item) budgeted() int64 { return it.size + it.decompressed }

func (it *item) isAppend() bool { return it.entry.Position.Sequence != 0 }

// parseAppend parses the batches of a and checks everything about them that does not depend on the log's state.
func parseAppend(a log.Append) (*item, error) {
	if len(a.Batches) == 0 {
		return nil, errs.New(errs.Invalid, "an append must name at least one partition")
	}
	it := &item{
		entry: log.Entry{Txn: a.Txn, Batches: a.Batches, Attachment: a.Attachment},
		parts: make([]batchInfo, len(a.Batches)), join: a.JoinTxn, bulk: a.Bulk,
	}
	validate := validateProduced
	// An admission hook may have removed records from a sparse append, so its batches need not have a record at every offset.
	if a.Sparse {
		validate = skipValidation
	}
	for i := range a.Batches {
		if err := it.inspectBatch(i, record.Parse, validate); err != nil {
			return nil, err
		}
		// The maximum timestamps in the headers of a new append are trusted, so its records need not be read again to verify them.
		it.parts[i].checked = true
		if d := a.Batches[i].Decompressed; d != nil {
			it.decompressed += int64(len(d.Batch))
		}
	}
	return it, nil
}

// recoverItem builds the item of an entry from the journal. It skips the checks that the entry passed when it was appended.
func recoverItem(e log.Entry) (*item, error) {
	it := &item{entry: e, parts: make([]batchInfo, len(e.Batches))}
	for i := range e.Batches {
		if err := it.inspectBatch(i, record.ParseUnverified, skipValidation); err != nil {
			return nil, errs.New(errs.Corrupt, "append %v: %w", e.Position, err)
		}
	}
	return it, nil
}

// validateProduced and skipValidation are the two validations that inspectBatch can apply. validateProduced is for a newly produced batch, which
// must have a record at every offset. skipValidation is for a batch that was stored or filtered before, and so may have lost records.
func validateProduced(b *record.Batch) error { return b.ValidateProduced() }
func skipValidation(*record.Batch) error     { return nil }

// inspectBatch parses and validates the record batches in it.entry.Batches[i]. It sets that element's field Records, and fills in it.parts[i]. It
// also adds the batches' size to it.size, and any changes of topics that they make to it.topics.
func (it *item) inspectBatch(i int, parse func([]byte) (record.Batch, []byte, error), validate func(*record.Batch) error) error {
	pb, pt := &it.entry.Batches[i], &it.parts[i]
	pt.producer.id = -1
	it.size += int64(len(pb.Batch))
	pb.Records = 0
	first := true // The loop runs at least once, so that an empty batch fails to parse.
	for rest := pb.Batch; len(rest) > 0 || first; first = false {
		b, next, err := parse(rest)
		if err == nil {
			err = validate(&b)
		}
		if err != nil {
			return errs.New(errs.KindOf(err), "batch %d: %w", i, err)
		}
		if int64(pb.Records)+int64(b.Offsets()) > 1<<31-1 {
			return errs.New(errs.Limit, "%w: batch %d has over 2^31-1 records", log.ErrTooLarge, i)
		}
		pb.Records += b.Offsets()
		it.largest = max(it.largest, len(b.Bytes))
		if first || b.MaxTimestamp > pt.maxTimestamp {
			pt.maxTimestamp = b.MaxTimestamp
		}
		if b.Control() {
			if r, commit, ok := record.Marker(b, pb.Partition); ok {
				pt.marker = marker{true, commit, r.Producer, r.First}
			}
		} else if b.ProducerID >= 0 {
			// As in Kafka, an idempotent producer sends one batch per partition, so that a retry is either wholly a duplicate or not at all.
			if (!first || len(next) > 0) && !it.restored {
				return errs.New(errs.Invalid, "%w: batch %d: an idempotent producer sends one batch per partition", log.ErrInvalidRecord, i)
			}
			pt.producer = producerBatch{b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.LastSequence()}
			pt.transactional = b.Transactional()
		}
		if pb.Partition.Topic == log.CatalogTopicID {
			if it.topics, err = topics.Records(it.topics, b); err != nil {
				return err
			}
		}
		rest = next
	}
	return nil
}

// assignPosition assigns the append its Position, commit time and offsets. It writes the offsets and the leader epoch into the batches' headers,
// and also the commit time if the topic uses LogAppendTime.
func (it *item) assignPosition(s *state, now int64) {
	it.entry.Position = log.Position{Epoch: s.epoch, Sequence: s.sequence + 1}
	it.entry.Time = time.Unix(0, now).UTC()
	var placed map[log.Partition]int64 // the next offsets so far, because an append may name a partition several times
	if len(it.entry.Batches) > 1 {
		placed = make(map[log.Partition]int64, len(it.entry.Batches))
	}
	for i := range it.entry.Batches {
		pb := &it.entry.Batches[i]
		next, again := placed[pb.Partition]
		if !again {
			next = s.next(pb.Partition)
		}
		pb.BaseOffset = next
		appendTime := false
		if t := s.topics.ByID[pb.Partition.Topic]; t != nil {
			appendTime = t.Config["message.timestamp.type"] == "LogAppendTime"
		}
		if appendTime {
			it.parts[i].maxTimestamp = now / 1e6
		}
		if pb.Decompressed != nil {
			stampHeaders(pb.Decompressed.Batch, next, int32(s.term), appendTime, now/1e6)
		}
		next = stampHeaders(pb.Batch, next, int32(s.term), appendTime, now/1e6)
		if placed != nil {
			placed[pb.Partition] = next
		}
	}
}

// stampHeaders numbers batches from the offset next on, and returns the offset after them. It also sets their leader epoch, and their time to
// ms if appendTime is set.
func stampHeaders(batches []byte, next int64, epoch int32, appendTime bool, ms int64) int64 {
	for b := range record.Batches(batches) { // Submit has parsed them.
		record.SetBaseOffset(b.Bytes, next)
		record.SetLeaderEpoch(b.Bytes, epoch)
		if appendTime {
			record.SetLogAppendTime(b.Bytes, ms)
		}
		next += int64(b.Offsets())
	}
	return next
}
