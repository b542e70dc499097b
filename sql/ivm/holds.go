package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/op"
)

// A stream's watermark follows the partition whose event time is furthest behind, but ignores a partition that has been silent for a
// timeout. Such a partition counts as being at eventStream.silentTime, which is taken from samples of the whole stream's earlier progress.
// The timeout counts from activeAt, and is measured in the log's time, which is the commit time of appends. This file keeps that rule from
// making punctual events late, in three cases:
//
//   - An open Kafka transaction has yet to commit its records, so its partition only looks silent (noteTxn).
//   - The server has not accepted records for a while, so all partitions look silent (discountOutage). Flink's FLIP-471 discounts such times too.
//   - A producer with a wrong clock has sent a time in the future, which the silent partitions would take over (forgetWrongClock).
//
// Streams of earlier releases (streamRules.isLegacy) have none of these corrections, because their replay must give the same rows as before.

const (
	// maxTxnHold bounds how long after its last write an open Kafka transaction holds back the event time of its partition. Without a bound,
	// a transaction whose end is missing from the log would stop the watermark for ever.
	maxTxnHold = int64(24 * time.Hour / time.Microsecond)
	// clockTolerance is how far a producer's clock may be ahead of the log's without being taken for wrong.
	clockTolerance = int64(time.Minute / time.Microsecond)
)

// openTxn is an open Kafka transaction in one partition. Its records are invisible until it commits, and must not be late then. It
// therefore holds the partition's event time at newest, the value when the transaction began. activeAt is the log's time of its last write.
type openTxn struct {
	partition, producer int64
	timeProgress
	// ends is set while the append that commits or aborts the transaction is being read. endTxns then removes the transaction.
	ends bool
}

// minOpenTxnTime returns the earliest event time at which an open Kafka transaction holds its partition back, or op.Never if none does.
func (s *eventStream) minOpenTxnTime(now int64) int64 {
	least := op.Never
	for _, t := range s.openTxns {
		if now < t.activeAt+maxTxnHold {
			least = min(least, t.newest)
		}
	}
	return least
}

// noteTxn records that an append writes in a Kafka transaction, commits it or aborts it, or abandons all transactions of the stream.
func (s *eventStream) noteTxn(a Append) {
	now := a.Time.UnixMicro()
	s.advance(now)
	s.endExpiredTxns(now)
	if a.Txn == TxnsAbandoned {
		for i := range s.openTxns {
			s.openTxns[i].ends = true
		}
		return
	}
	i := slices.IndexFunc(s.openTxns, func(t openTxn) bool { return t.partition == int64(a.Partition) && t.producer == a.Producer })
	if i < 0 {
		// A new transaction holds the newest event time of its partition. If partitions are not tracked separately, silentTime has that time.
		newest := s.silentTime
		if !s.countsForAllPartitions(a.Partition) {
			newest = s.partition(a.Partition).newest
		}
		i = len(s.openTxns)
		s.openTxns = append(s.openTxns, openTxn{partition: int64(a.Partition), producer: a.Producer, timeProgress: timeProgress{newest: newest}})
	}
	s.openTxns[i].activeAt, s.openTxns[i].ends = now, a.Txn != TxnWrites
	// After an abort the producer is about to send the records again. An entry without an event time restarts the partition's timeout.
	if a.Txn == TxnAborts && s.overall.newest != op.Before {
		s.pendingTimes = append(s.pendingTimes, partitionTime{a.Partition, op.Before})
	}
}

func (s *eventStream) endExpiredTxns(now int64) {
	s.openTxns = slices.DeleteFunc(s.openTxns, func(t openTxn) bool { return t.activeAt+maxTxnHold <= now })
}

// endTxns removes the transactions that an append has ended, after its rows have been read.
func (s *eventStream) endTxns() {
	s.openTxns = slices.DeleteFunc(s.openTxns, func(t openTxn) bool { return t.ends })
}

// endsTxn reports whether the append that is being read ends a transaction.
func (s *eventStream) endsTxn() bool {
	return slices.ContainsFunc(s.openTxns, func(t openTxn) bool { return t.ends })
}

// discountOutage keeps an outage of the server, between the log's times from and to, from counting as silence of a partition. An idle timeout
// that had not run out starts again, because producers need time to find out that the server is back.
func (s *eventStream) discountOutage(from, to int64) {
	for i, p := range s.partitions {
		if !s.isSilent(p, from) {
			s.partitions[i].activeAt = to
		}
	}
	for i := range s.samples {
		s.samples[i].activeAt += to - from
	}
	for i := range s.openTxns {
		s.openTxns[i].activeAt += to - from
	}
	if s.isIdle(from) { // The idle_timeout of the whole stream had run out before the outage, and stays so.
		s.overall.activeAt += to - from
	} else {
		s.overall.activeAt = to
	}
	s.recent = append(s.recent[:0], s.overall)
}

// forgetWrongClock discards a partition's newest event time if it is ahead of the log's clock, once the partition continues with a time that
// is not. The wrong time would otherwise become the watermark when the other partitions pause.
func (s *eventStream) forgetWrongClock(t partitionTime, now int64) {
	p, present := s.partition(t.partition), now+clockTolerance
	isPlausible := t.newest != op.Before && t.newest <= present
	wasInFuture := p.newest > present+s.delay
	if s.rules.isLegacy() || !isPlausible || !wasInFuture {
		return
	}
	p.newest, s.overall.newest = t.newest, op.Before
	for _, other := range s.partitions {
		s.overall.newest = max(s.overall.newest, other.newest)
	}
	s.silentTime = min(s.silentTime, s.overall.newest)
	for i := range s.samples {
		s.samples[i].newest = min(s.samples[i].newest, s.overall.newest)
	}
}

// discountOutage keeps an outage of the server that ends at now (Moment.EndsOutage) from counting as silence in any of the view's streams. Each
// stream first advances to c.now, the time of the last append before the outage, because the view may have skipped that tick.
func (c *watermarkTracker) discountOutage(now int64) {
	streams := slices.DeleteFunc(slices.Clone(c.streams), func(s *eventStream) bool { return s.rules.isLegacy() })
	for _, s := range streams {
		s.advance(c.now)
	}
	for _, s := range streams {
		s.discountOutage(c.now, now)
	}
}

// hasTxnEvent reports whether a tick begins, continues or ends a Kafka transaction in one of the view's streams.
func (c *watermarkTracker) hasTxnEvent(m *Moment) bool {
	return slices.ContainsFunc(m.Appends, func(a Append) bool { return a.Txn != 0 && c.follows(a.Relation) })
}
