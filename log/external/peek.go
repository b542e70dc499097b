package external

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/record"
)

// Undeclared implements log.SharedLog.
func (l *Log) Undeclared(ctx context.Context) ([]log.ClusterTopic, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	all, err := l.cluster.metadata(ctx)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "the Kafka cluster does not list its topics: %w", err)
	}
	for _, t := range l.Topics() {
		b, _ := l.binding(log.Partition{Topic: t.ID})
		delete(all, b.Name)
	}
	maps.DeleteFunc(all, func(name string, d described) bool { return isInternal(name) || d.err != nil })
	if len(all) == 0 {
		return nil, nil
	}
	names := slices.Sorted(maps.Keys(all))
	starts, _ := l.cluster.admin.ListStartOffsets(ctx, names...) // a partition that fails counts as empty
	ends, _ := l.cluster.admin.ListEndOffsets(ctx, names...)
	out := make([]log.ClusterTopic, len(names))
	for i, name := range names {
		out[i] = log.ClusterTopic{Name: name, Partitions: all[name].partitions}
		for p, end := range ends[name] {
			out[i].Records += max(end.Offset-starts[name][p].Offset, 0)
		}
	}
	return out, nil
}

// peeked is a log.Log for reading one topic of the cluster that the database has not declared. It shows the records that were committed when
// Peek was called. They have no Positions.
type peeked struct {
	*Log
	topic  binding
	bounds []log.Bounds
}

// Peek implements log.SharedLog. The internal topics of Kafka and of all databases are hidden: they hold passwords.
func (l *Log) Peek(ctx context.Context, name string) (_ log.Log, t log.Topic, err error) {
	var d described
	if !isInternal(name) {
		d, err = l.cluster.find(ctx, name)
	}
	if err == nil && d.partitions == 0 || errors.Is(err, kerr.InvalidTopicException) {
		err = errs.New(errs.NotFound, "there is no topic %q", name)
	}
	if err != nil {
		return nil, t, err
	}
	k := &peeked{Log: l, topic: binding{Cluster: d.id, Name: name}, bounds: make([]log.Bounds, d.partitions)}
	err = l.cluster.retry(ctx, func() error {
		starts, err1 := l.cluster.admin.ListStartOffsets(ctx, name)
		ends, err2 := l.cluster.admin.ListCommittedOffsets(ctx, name)
		for i := range k.bounds {
			start := starts[name][int32(i)].Offset
			end := max(ends[name][int32(i)].Offset, start)
			k.bounds[i] = log.Bounds{Start: start, Clean: start, Stable: end, End: end}
		}
		return cmp.Or(err1, err2, starts.Error(), ends.Error())
	})
	if err != nil {
		return nil, t, err
	}
	t = log.Topic{Name: name, Partitions: d.partitions}
	all, err := l.describe(ctx, name)
	var policies []string
	if all[name].compact {
		policies = append(policies, "compact")
	}
	if all[name].cut != "" {
		policies = append(policies, "delete")
	}
	t.Config = map[string]string{"cleanup.policy": strings.Join(policies, ",")}
	return k, t, err
}

func (k *peeked) Bounds(p log.Partition) (log.Bounds, error) {
	if p.Index < 0 || int(p.Index) >= len(k.bounds) {
		return log.Bounds{}, admission.UnknownPartition(p)
	}
	return k.bounds[p.Index], nil
}

// Read returns committed records only, and none as part of a transaction.
func (k *peeked) Read(ctx context.Context, p log.Partition, offset int64, lim log.ReadLimit) (out []byte, err error) {
	bounds, err := k.Bounds(p)
	var it record.Iterator
	for err == nil && len(out) == 0 && offset < bounds.End {
		var got fetched
		err = k.cluster.retry(ctx, func() (err error) {
			got, err = k.cluster.fetchOne(ctx, ask{k.topic, p.Index, offset, int32(min(max(lim.MaxBytes, leastScan), fetchBytes))}, readCommitted)
			return err
		})
		if errors.Is(err, kerr.OffsetOutOfRange) && got.start > offset {
			offset, err = got.start, nil
			continue
		}
		batches, damage := wholeBatches(got.data)
		err = cmp.Or(k.unreadable(k.topic, err), err, damage)
		if len(batches) == 0 {
			break
		}
		aborted := newAbortedSet(got.aborted)
		for _, b := range batches {
			offset = b.LastOffset() + 1
			if err == nil && !aborted.has(b) && readable(&it, b) {
				var shown []byte
				shown, err = cut(b, b.BaseOffset, offset, log.NoProducer)
				out = append(out, shown...)
			}
		}
	}
	return out, err
}

func (k *peeked) Aborted(_ log.Partition, _, to int64) ([]log.AbortedTxn, int64, error) {
	return nil, to, nil
}

func (k *peeked) PositionOf(log.Partition, int64) (log.Position, error) { return log.Position{}, nil }

func (k *peeked) PositionOfGivenUp(p log.Partition, offset int64) (log.Position, error) {
	return k.PositionOf(p, offset)
}

func (k *peeked) OffsetForTime(p log.Partition, ms int64) (offset, timestamp int64, err error) {
	return k.cluster.offsetForTime(k, k.topic.Name, p, ms)
}
