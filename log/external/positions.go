package external

import (
	"context"
	"sort"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/record"
)

// state returns a copy of what is ordered of a partition, and the stable offset. Errors: ErrUnknownPartition.
func (l *Log) state(p log.Partition) (ps partition, stable int64, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if t := l.mu.topics.ByID[p.Topic]; t == nil || p.Index < 0 || p.Index >= t.Partitions {
		return ps, 0, admission.UnknownPartition(p)
	}
	if known := l.mu.Partitions[p]; known != nil {
		ps, stable = *known, known.stable()
	}
	return ps, stable, nil
}

// Bounds: see log.Log.
func (l *Log) Bounds(p log.Partition) (log.Bounds, error) {
	ps, stable, err := l.state(p)
	start := min(ps.Start, ps.End)
	return log.Bounds{Start: start, End: ps.End, Clean: start, Stable: max(stable, start)}, err
}

// start is the first offset that the cluster is known to keep.
func (l *Log) start(p log.Partition) int64 {
	ps, _, _ := l.state(p)
	return ps.Start
}

// cut notes the first offset that the cluster keeps of a partition.
func (l *Log) cut(p log.Partition, start int64) {
	if start <= l.start(p) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if ps := l.mu.Partitions[p]; ps != nil {
		ps.Start = max(ps.Start, start)
	}
}

// Aborted: see log.Log. It is of foreign transactions: records of ours that were aborted are not shown.
func (l *Log) Aborted(p log.Partition, from, to int64) (out []log.AbortedTxn, upTo int64, err error) {
	out, err = l.index.aborted(p, from, to)
	return out, to, err
}

// position returns the Position of a sequence. Its epoch rises by one with each restore (fork) before that sequence.
func position(sequence uint64, forks ...log.Fork) log.Position {
	if sequence == 0 {
		return log.Position{}
	}
	at := log.Position{Epoch: epoch, Sequence: sequence}
	for _, f := range forks {
		if f.At.After < sequence {
			at.Epoch++
		}
	}
	return at
}

func (l *Log) position(sequence uint64) log.Position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.position(sequence)
}

// PositionOf: see log.Log.
func (l *Log) PositionOf(p log.Partition, offset int64) (log.Position, error) {
	ps, _, err := l.state(p)
	if err != nil {
		return log.Position{}, err
	}
	if offset < ps.Start {
		return log.Position{}, admission.OutOfRange(p, offset, ps.Start, ps.End)
	}
	sequence, err := l.index.last(p, min(offset, ps.End-1))
	return l.position(sequence), err
}

// EndAt: see log.Log.
func (l *Log) EndAt(p log.Partition, at log.Position) (int64, error) {
	sequence := min(at.Sequence, l.End().Sequence)
	b, err := l.Bounds(p)
	if err != nil {
		return 0, err
	}
	end, err := l.index.endAt(p, sequence)
	return max(end, b.Start), err
}

// PositionAt: see log.Log.
func (l *Log) PositionAt(t time.Time) (_ log.Position, err error) {
	n := sort.Search(int(l.End().Sequence), func(i int) bool {
		var one []commit
		if err == nil {
			one, err = l.index.commits(uint64(i), uint64(i)+1)
		}
		return err != nil || one[0].time > t.UnixNano()
	})
	return l.position(uint64(n)), err
}

// TimeOf implements log.Log.
func (l *Log) TimeOf(p log.Position) (time.Time, error) {
	if p.Sequence == 0 || p.Sequence > l.End().Sequence {
		return time.Time{}, errs.New(errs.NotFound, "there is no append at %v", p)
	}
	one, err := l.index.commits(p.Sequence-1, p.Sequence)
	if err != nil {
		return time.Time{}, err
	}
	return unixNano(one[0].time), nil
}

// OffsetForTime: see log.Log.
func (l *Log) OffsetForTime(p log.Partition, ms int64) (offset, timestamp int64, err error) {
	b, err := l.binding(p)
	if err != nil {
		return 0, 0, err
	}
	return l.cluster.offsetForTime(l, b.Name, p, ms)
}

// offsetForTime returns the first record of l with a timestamp of at least ms, or -1. The cluster's answer is only where the search begins,
// because it may be a marker or a record that l does not show.
func (c *cluster) offsetForTime(l log.Log, topic string, p log.Partition, ms int64) (offset, timestamp int64, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	bounds, err := l.Bounds(p)
	if err != nil {
		return 0, 0, err
	}
	all, err := c.admin.ListOffsetsAfterMilli(ctx, max(ms, 0), topic)
	if err == nil {
		err = all.Error()
	}
	if err != nil {
		return 0, 0, err
	}
	begin, ok := all.Lookup(topic, p.Index)
	if !ok || begin.Timestamp < 0 {
		return -1, -1, nil // kadm gives the end when there is none
	}
	var it record.Iterator
	r := record.NewReader(l, p, max(begin.Offset, bounds.Start), bounds.End)
	for r.Next(ctx) {
		b := r.Batch()
		if b.Control() {
			continue
		}
		if err := it.Reset(b); err != nil {
			return 0, 0, err
		}
		for it.Next() {
			if one := it.Record(); r.Within(one.Offset) && one.Timestamp >= ms {
				return one.Offset, one.Timestamp, nil
			}
		}
		if it.Err() != nil {
			return 0, 0, it.Err()
		}
	}
	return -1, -1, r.Err()
}

// LastWrite implements log.Log.
func (l *Log) LastWrite(topic log.TopicID) log.Position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.mu.position(l.mu.Written[topic])
}
