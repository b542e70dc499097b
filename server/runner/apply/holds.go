package apply

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// An idle partition does not hold back its stream's watermark. A partition must therefore not count as idle merely because the server was
// stopped or waiting, or because its records are in an open Kafka transaction. This file finds the appends that end such an outage, and those
// that write to, commit or abort such a transaction. Each fact is derived from one append alone.

// endsWait reports whether an append ends a period in which the server was stopped or waiting: see ivm.Moment.EndsOutage.
func (a *Applier) endsWait(e *log.Entry) bool { return a.ordersOf(e).Waited }

// findPreviousTime returns the time of the last append that was applied, even if that was before a restart. It is zero if the log does not
// know it.
func (a *Applier) findPreviousTime() time.Time {
	if a.lastTime.IsZero() {
		a.lastTime, _ = a.o.Log.TimeOf(a.pos)
	}
	return a.lastTime
}

// loadForks returns the points in the log's history at which the database was restored from a backup.
func (a *Applier) loadForks() []log.Fork {
	if a.forks == nil {
		a.forks = append([]log.Fork{}, a.o.Log.History().Forks...) // not nil, so that a log without forks is asked only once
	}
	return a.forks
}

// appendAbandoned adds to parts, for each stream with a watermark, an entry which says that all open Kafka transactions have ended. It does so
// only if e is the first append after a restore from a backup, because the log has no commit or abort markers for those transactions.
func (a *Applier) appendAbandoned(parts []ivm.Append, e *log.Entry) []ivm.Append {
	// f.At.After is the sequence number of the last append that the restore has kept.
	if !slices.ContainsFunc(a.loadForks(), func(f log.Fork) bool { return f.At.After+1 == e.Position.Sequence }) {
		return parts
	}
	for _, rel := range a.o.Catalog.Current().Relations() {
		if rel.Kind == catalog.Stream && rel.Options["watermark"] != "" {
			parts = append(parts, ivm.Append{Relation: rel.ID, Partition: ivm.AllPartitions, Txn: ivm.TxnsAbandoned})
		}
	}
	return parts
}

// appendTxnEvents adds to parts an entry for each transactional batch of e in a stream with a watermark. The entry says whether a Kafka
// transaction writes to the partition, commits or aborts.
func appendTxnEvents(parts []ivm.Append, snap *catalog.Snapshot, e *log.Entry) []ivm.Append {
	if len(e.Effective()) == len(e.Batches) { // No batch belongs to a transaction.
		return parts
	}
	for _, pb := range e.Batches {
		rel, ok := snap.ByTopic(pb.Partition.Topic)
		if !ok || rel.Options["watermark"] == "" {
			continue
		}
		for b, err := range record.Batches(pb.Batch) {
			if err != nil || !b.Transactional() {
				break
			}
			// A control batch is a transaction's end marker. It is an abort unless e.Commits lists that transaction.
			event := ivm.TxnWrites
			if b.Control() {
				event = ivm.TxnAborts
			}
			if slices.ContainsFunc(e.Commits, func(r log.TxnRange) bool { return r.Partition == pb.Partition && r.Producer == b.ProducerID }) {
				event = ivm.TxnCommits
			}
			parts = append(parts, ivm.Append{Relation: rel.ID, Partition: pb.Partition.Index, Txn: event, Producer: b.ProducerID})
		}
	}
	return parts
}
