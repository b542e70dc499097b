package txn

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file has Tx.order, the step that gives a commit its Position in the log. It also has the functions that are needed only when the log
// is a log.SharedLog: an external Kafka cluster, which acknowledges produced records before this node has seen them.

// order gives a commit its Position in the log. Under one hold of the sequencer's mutex, it validates tx, submits the append a, and calls
// the function ordered. If the log is an external Kafka cluster (log.SharedLog), the log decides when that step runs. It first passes the
// produced records with lower offsets to their admission hooks, which check them against the locks that tx still holds (admit.go).
func (tx *Tx) order(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error), ordered func(*log.Ticket)) (_ *log.Ticket, err error) {
	if err := tx.names.acquire(ctx); err != nil {
		return nil, err
	}
	if a.Check, err = tx.checkProduced(ctx); err != nil {
		return nil, err
	}
	s := tx.seq
	take := func(_ context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if err := tx.validate(); err != nil {
			return nil, err
		}
		rows, attached := a.Attachment.(*ingest.Decoded)
		if attached {
			tx.discardStaleOldRows(rows)
		}
		t, err := submit(a)
		if err == nil && attached {
			s.mu.attached = append(s.mu.attached, attachment{rows, t})
		}
		if err == nil {
			tx.noteOrdered(t)
			ordered(t)
		}
		return t, err
	}
	if s.o.Log.Shared() == nil {
		return take(ctx, a, submit)
	}
	// The log first calls Turn.Check, and later Turn.Take. An append that is ordered between the two calls could invalidate a transaction
	// that has SERIALIZABLE reads or blocks producers, so such a transaction asks to be ordered first.
	a.Turn = log.Turn{Take: take, First: len(tx.reads) > 0 || tx.holdsProducers(), Check: func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		return tx.validate()
	}}
	return submit(a)
}

// CatchUp waits until the tables have every record that an external Kafka cluster has acknowledged for the given topics, or for all topics
// if none is given. It does nothing if the log is not such a cluster.
func (s *Sequencer) CatchUp(ctx context.Context, topics ...log.TopicID) error {
	shared := s.o.Log.Shared()
	if shared == nil {
		return nil
	}
	if err := shared.CatchUp(ctx, topics...); err != nil {
		return err
	}
	return s.o.WaitApplied(ctx, shared.End())
}

// MissingParents checks the foreign keys of the rows in batches that were produced into table r. It returns the topic of each referenced
// table in which a referenced row may be missing, so that the caller can read that topic to its end first.
func (s *Sequencer) MissingParents(r *catalog.Relation, batches []log.PartitionBatch) (topics []log.TopicID) {
	if len(r.ForeignKeys) == 0 {
		return nil
	}
	codec, err := s.o.Codec(r)
	if err != nil {
		return nil // Without a codec, the table's records are rejected anyway.
	}
	snap := s.o.Catalog.Current()
	for _, b := range batches {
		d, err := codec.Decode(b.Batch, ingest.Place{Topic: r.Topic, Partition: b.Partition.Index})
		for i := 0; err == nil && i < len(d.Changes); i++ {
			if d.Changes[i].Row == nil {
				continue
			}
			for _, to := range rows.References(snap, r, d.Changes[i].Row) {
				if to.Parent != nil && !slices.Contains(topics, to.Parent.Topic) && !s.exists(to) {
					topics = append(topics, to.Parent.Topic)
				}
			}
		}
	}
	return topics
}

// exists reports whether a referenced row certainly exists after every append ordered so far.
func (s *Sequencer) exists(to rows.Reference) bool {
	res, get := Resource{to.Parent.ID, string(to.Key)}, s.o.Rows.Get
	if to.Index != 0 {
		res.ID, get = to.Index, s.o.Rows.GetIndex
	}
	if p := s.findPending(res); p != nil {
		return p.row != nil && !p.valueUnknown
	}
	// The table or index is still being written in the background. A read would wait for that, and would hold up all appends.
	if s.o.Heap.IsBehind(res.ID) {
		return false
	}
	_, found, err := get(res.ID, to.Key)
	return found && err == nil
}
