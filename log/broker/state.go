package broker

import (
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/topics"
)

const (
	// producerWindow is how many batches of a producer are remembered per partition: as many as Kafka's clients have in
	// flight (max.in.flight.requests.per.connection).
	producerWindow = 5
	// producerExpiry is how long an idle producer is remembered, in nanoseconds (Kafka's producer.id.expiration.ms).
	producerExpiry = int64(24 * 3600 * 1e9)
	// expiryInterval is how often idle producers are expired, in nanoseconds (Kafka's producer.id.expiration.check.interval.ms).
	expiryInterval = int64(600 * 1e9)
)

// state is the log's state machine: its topics, offsets, producers, transactions and properties. It is determined by the appends and other logged
// changes that have been applied, except that each node forgets old aborted transactions on its own. There are two copies. The sequencer's copy
// includes the writes that are ordered but not durable yet, and the copy that readers see has only durable writes.
type state struct {
	epoch    uint32 // the epoch of the next append's Position; each restore begins a new one
	epochs   []epochStart
	term     uint64 // the Raft term, and Kafka's leader epoch
	sequence uint64 // the sequence of the last append
	time     int64  // the commit time of the last append, in Unix nanoseconds
	// producerIDs is the first producer id not yet allocated.
	producerIDs int64

	topics     topics.Set
	partitions map[log.Partition]*partitionState
	txns       map[string]*txn
	txnOf      map[int64]*txn // by producer id
	properties *log.Properties
	history    log.History // its field Properties is unset, because the field above has the values
	// dropped has the dropped topics whose files may still exist, oldest first.
	dropped []droppedTopic
	// topicsVersion counts the changes of topics since the process started, so that cached topic settings can be checked for staleness.
	topicsVersion uint64
	// keepsAborted is set on a member of a cluster. Moving a start offset then does not drop the aborted transactions below it, because the
	// member's readers may lag and still need them (see cleaner.dropExpiredAborted).
	keepsAborted bool
}

// epochStart says that an epoch's first append has sequence First.
type epochStart struct {
	Epoch uint32
	First uint64
}

type droppedTopic struct {
	topic log.Topic
	at    log.Position
}

type partitionState struct {
	// start is the first offset that is kept, and next is the offset that the next record gets. clean is set by a restore: the partition lacks
	// records below that offset.
	start, next, clean int64
	producers          map[int64]*producer
	open               map[int64]int64 // first offset of the transactions that have not ended, by producer
	shared             bool            // a copy of the state shares the two maps, so unshareMaps must precede a change
	// aborted are the aborted transactions whose markers are not in segments yet, in marker order. The others are in the aborted index on
	// disk.
	aborted []abortedTxn
	// allAborted is set while the field aborted has all of the partition's aborted transactions, not only the recent ones, because their index on
	// disk is damaged and has yet to be rewritten.
	allAborted bool
	// abortedFloor is the offset below which aborted transactions are not listed, because their records are gone. Snapshots do not store this
	// field, so it starts at 0 when the log is opened.
	abortedFloor int64
}

// producer is what a partition remembers of an idempotent producer. A value is replaced and never modified, because a checkpoint's copy of the
// state may share it, and is encoded without a lock.
type producer struct {
	epoch   int16
	time    int64             // the commit time of its last append, in Unix nanoseconds
	batches []rememberedWrite // at most producerWindow, oldest first
}

// rememberedWrite is a batch of an idempotent producer, and where it was appended. A retry of the batch is answered from it.
type rememberedWrite struct {
	first, last int32 // the sequence numbers of its first and last record
	offset      int64
	position    log.Position
	time        int64
}

func newState() *state {
	s := &state{
		epoch: 1, term: 1, epochs: []epochStart{{1, 1}},
		topics: topics.NewSet(), partitions: map[log.Partition]*partitionState{},
		txns: map[string]*txn{}, txnOf: map[int64]*txn{},
		properties: &log.Properties{Values: map[string][]byte{}},
	}
	s.addPartitions(log.CatalogTopicID, 0, 1)
	return s
}

// addPartitions creates the partitions of a topic with the indexes [from, to).
func (s *state) addPartitions(id log.TopicID, from, to int32) {
	for i := from; i < to; i++ {
		s.partitions[log.Partition{Topic: id, Index: i}] = &partitionState{}
	}
}

// apply applies an item to the state. The sequencer, the durable stage and recovery all use it, so their states agree.
func (s *state) apply(it *item) {
	for _, ev := range it.events {
		ev.apply(s)
	}
	if !it.isAppend() {
		return
	}
	e := &it.entry
	// The two quotients differ if this append is the first of a new expiryInterval.
	if e.Time.UnixNano()/expiryInterval != s.time/expiryInterval {
		defer s.expire() // The call is deferred because expire needs s.time, which is set to this append's time below.
	}
	s.sequence, s.time = e.Position.Sequence, e.Time.UnixNano()
	s.noteResumed()
	for _, t := range it.topics {
		s.applyTopic(t, e.Position)
	}
	for i := range e.Batches {
		pb := &e.Batches[i]
		p := s.partitions[pb.Partition]
		if p == nil {
			continue // The same append has dropped the partition's topic.
		}
		p.next = pb.BaseOffset + int64(pb.Records)
		s.trackTxn(p, &it.parts[i], pb.BaseOffset)
		if pr := it.parts[i].producer; pr.id >= 0 {
			p.remember(pr, rememberedWrite{pr.first, pr.last, pb.BaseOffset, e.Position, s.time})
		}
	}
}

func (p *partitionState) remember(b producerBatch, w rememberedWrite) {
	p.unshareMaps()
	if p.producers == nil {
		p.producers = map[int64]*producer{}
	}
	// A producer keeps its newest producerWindow-1 batches, to which w is added. A new epoch starts with none.
	var before []rememberedWrite
	if known := p.producers[b.id]; known != nil && known.epoch == b.epoch {
		before = known.batches[max(0, len(known.batches)-producerWindow+1):]
	}
	p.producers[b.id] = &producer{epoch: b.epoch, time: w.time, batches: slices.Concat(before, []rememberedWrite{w})}
}

// expire forgets producers that have not written for a day, and transactional ids not used for a week. It runs with the first append
// of each expiryInterval of the log's time, so every member forgets at the same Position.
func (s *state) expire() {
	for _, p := range s.partitions {
		for id, k := range p.producers {
			if s.time-k.time > producerExpiry {
				p.unshareMaps()
				delete(p.producers, id)
			}
		}
	}
	for id, t := range s.txns {
		if t.status != log.TxnOngoing && s.time-t.updated > txnExpiry {
			delete(s.txns, id)
			delete(s.txnOf, t.producer.ID)
		}
	}
}

func (s *state) applyTopic(r log.TopicRecord, at log.Position) {
	s.topicsVersion++
	id, _ := topics.ParseID(r.ID)
	old := s.topics.Apply(r)
	switch {
	// The topic did not exist, so there is nothing to drop.
	case r.Dropped && old == nil:
	case r.Dropped:
		for i := range old.Partitions {
			delete(s.partitions, log.Partition{Topic: id, Index: i})
		}
		s.dropped = append(s.dropped, droppedTopic{*old, at})
	case old == nil:
		s.addPartitions(id, 0, r.Partitions)
	default:
		s.addPartitions(id, old.Partitions, r.Partitions)
	}
}

// next returns the offset that the next record of p gets.
func (s *state) next(p log.Partition) int64 {
	if ps := s.partitions[p]; ps != nil {
		return ps.next
	}
	return 0 // the append that is being checked creates the partition
}

// sequenceCheck is the outcome of checking a batch of an idempotent producer.
type sequenceCheck struct {
	duplicate bool
	write     rememberedWrite // the original write of a duplicate
}

// checkSequence checks the epoch and sequence numbers of an idempotent producer's batch, and detects a duplicate. It follows Kafka's
// ProducerAppendInfo.checkSequence.
func (s *state) checkSequence(p log.Partition, b producerBatch) (sequenceCheck, error) {
	var known *producer
	if ps := s.partitions[p]; ps != nil {
		known = ps.producers[b.id]
	}
	switch {
	case known == nil:
		return sequenceCheck{}, nil // an unknown producer may begin with any sequence
	case b.epoch < known.epoch:
		return sequenceCheck{}, errs.New(errs.Conflict, "%w: producer %d has epoch %d, the newest is %d", log.ErrProducerFenced, b.id, b.epoch, known.epoch)
	case b.epoch > known.epoch:
		if b.first != 0 {
			return sequenceCheck{}, errs.New(errs.Conflict, "%w: producer %d begins epoch %d with sequence %d", log.ErrOutOfOrderSequence, b.id, b.epoch, b.first)
		}
		return sequenceCheck{}, nil
	}
	for _, w := range known.batches {
		if w.first == b.first && w.last == b.last {
			return sequenceCheck{true, w}, nil
		}
	}
	last := known.batches[len(known.batches)-1].last
	// Sequence numbers wrap at 2^31. A batch that is less than 2^30 ahead of the expected number follows a gap, and any other is an old duplicate.
	ahead := uint32(b.first-last-1) & 0x7fffffff
	switch {
	case ahead == 0:
		return sequenceCheck{}, nil
	case ahead < 1<<30:
		return sequenceCheck{}, errs.New(errs.Conflict, "%w: producer %d sends sequence %d after %d", log.ErrOutOfOrderSequence, b.id, b.first, last)
	}
	return sequenceCheck{}, errs.New(errs.Conflict, "%w: producer %d sends sequence %d after %d", log.ErrDuplicateSequence, b.id, b.first, last)
}

// epochAt returns the epoch of a sequence.
func (s *state) epochAt(sequence uint64) uint32 {
	for _, e := range slices.Backward(s.epochs) {
		if sequence >= e.First {
			return e.Epoch
		}
	}
	return s.epochs[0].Epoch
}

// inHistory reports whether p belongs to this log's history: it is zero, or the Position of an append that no restore has undone.
func (s *state) inHistory(p log.Position) bool {
	return p.Sequence == 0 || p.Epoch == s.epochAt(p.Sequence)
}
