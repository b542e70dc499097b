package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/op"
)

// An event that is in order within its partition should be late only if that partition has really been silent. This file handles two cases in
// which a partition only looks silent: an open Kafka transaction has yet to commit its records, or the server has not accepted records for a
// while. The log records both. Flink's FLIP-471 has the second rule.

const (
	// longestHold bounds how long a transaction that writes no more holds its partition's time back, in case the log has lost its end.
	longestHold = int64(24 * time.Hour / time.Microsecond)
	// clockTolerance is how far a producer's clock may be ahead of the log's without being taken for wrong.
	clockTolerance = int64(time.Minute / time.Microsecond)
)

// openTxn is an open Kafka transaction in one partition. Its records are invisible until it commits, and must not be late then. It
// therefore holds the partition's event time at newest, the value when the transaction began. heard is the log's time of its last write.
type openTxn struct {
	partition, producer int64
	progress
	// ends is set while the append that ends it is read.
	ends bool
}

// heldAt returns the least event time at which a transaction holds a partition; op.Never if none does.
func (s *eventStream) heldAt(now int64) int64 {
	least := op.Never
	for _, t := range s.open {
		if now < t.heard+longestHold {
			least = min(least, t.newest)
		}
	}
	return least
}

// noteTxn applies an Append that has a TxnEvent.
func (s *eventStream) noteTxn(a Append) {
	now := a.Time.UnixMicro()
	s.advance(now)
	s.endExpiredTxns(now)
	if a.Txn == TxnsAbandoned {
		for i := range s.open {
			s.open[i].ends = true
		}
		return
	}
	i := slices.IndexFunc(s.open, func(t openTxn) bool { return t.partition == int64(a.Partition) && t.producer == a.Producer })
	if i < 0 {
		newest := s.settled
		if !s.isWhole(a.Partition) {
			newest = s.partition(a.Partition).newest
		}
		i, s.open = len(s.open), append(s.open, openTxn{partition: int64(a.Partition), producer: a.Producer, progress: progress{newest: newest}})
	}
	s.open[i].heard, s.open[i].ends = now, a.Txn != TxnWrites
	if a.Txn == TxnAborts && s.whole.newest != op.Before { // the producer is about to send the records again
		s.staged = append(s.staged, stagedTime{a.Partition, op.Before})
	}
}

func (s *eventStream) endExpiredTxns(now int64) {
	s.open = slices.DeleteFunc(s.open, func(t openTxn) bool { return t.heard+longestHold <= now })
}

// endTxns removes the transactions that an append has ended, after its rows have been read.
func (s *eventStream) endTxns() {
	s.open = slices.DeleteFunc(s.open, func(t openTxn) bool { return t.ends })
}

// endsTxn reports whether the append that is being read ends a transaction.
func (s *eventStream) endsTxn() bool {
	return slices.ContainsFunc(s.open, func(t openTxn) bool { return t.ends })
}

// excuse discounts an outage of the server, between the log's times from and to, so that no partition counts as silent because of it. An
// idle timeout that had not run out starts again, because producers need time to find out that the server is back.
func (s *eventStream) excuse(from, to int64) {
	for i, p := range s.partitions {
		if !s.isSilent(p, from) {
			s.partitions[i].heard = to
		}
	}
	for i := range s.marks {
		s.marks[i].heard += to - from
	}
	for i := range s.open {
		s.open[i].heard += to - from
	}
	if s.isIdle(from) {
		s.whole.heard += to - from
	} else {
		s.whole.heard = to
	}
	s.recent = append(s.recent[:0], s.whole)
}

// forgetWrongClock discards a partition's newest event time if it is ahead of the log's clock, once the partition continues with a time that
// is not. The wrong time would otherwise become the watermark when the other partitions pause.
func (s *eventStream) forgetWrongClock(t stagedTime, now int64) {
	p, present := s.partition(t.partition), now+clockTolerance
	if s.rules.released() || t.newest == op.Before || t.newest > present || p.newest <= present+s.delay {
		return
	}
	p.newest, s.whole.newest = t.newest, op.Before
	for _, other := range s.partitions {
		s.whole.newest = max(s.whole.newest, other.newest)
	}
	s.settled = min(s.settled, s.whole.newest)
	for i := range s.marks {
		s.marks[i].newest = min(s.marks[i].newest, s.whole.newest)
	}
}

// excuse discounts an outage of the server that ends at now (Moment.Waited) for all of the view's streams. Each stream first advances to
// the time of the previous append, because the view may have skipped that tick.
func (c *closer) excuse(now int64) {
	streams := slices.DeleteFunc(slices.Clone(c.streams), func(s *eventStream) bool { return s.rules.released() })
	for _, s := range streams {
		s.advance(c.now)
	}
	for _, s := range streams {
		s.excuse(c.now, now)
	}
}

// notesTxns reports whether a tick has a TxnEvent for one of the view's streams.
func (c *closer) notesTxns(m *Moment) bool {
	return slices.ContainsFunc(m.Appends, func(a Append) bool { return a.Txn != 0 && c.follows(a.Relation) })
}
