package external

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// ensureOwn finds or creates __commits and __catalog, and makes sure that the cluster keeps their records.
func (l *Log) ensureOwn(ctx context.Context) (commits, catalog binding, err error) {
	all, err := l.cluster.admin.BrokerMetadata(ctx)
	if err != nil {
		return commits, catalog, errs.New(errs.Unavailable, "the Kafka cluster does not report its id: %w", err)
	}
	commits, catalog = binding{Name: l.opts.clusterTopic(CommitsTopic)}, binding{ID: log.CatalogTopicID, Name: l.opts.clusterTopic(log.CatalogTopic)}
	for _, b := range []*binding{&commits, &catalog} {
		d, err := l.cluster.find(ctx, b.Name)
		if err == nil && b == &commits {
			err = l.opts.Follow(all.Cluster, d.id)
		}
		if err == nil && d.partitions == 0 {
			if d, err = l.create(ctx, b.Name, log.Topic{Partitions: 1}); err == nil && b == &commits {
				err = l.opts.Follow(all.Cluster, d.id)
			}
		}
		if b.Cluster = d.id; err == nil {
			err = l.keep(ctx, b.Name)
		}
		if err != nil {
			return commits, catalog, err
		}
	}
	return commits, catalog, nil
}

// keep makes sure that the cluster removes no record of one of the log's own topics. Errors: Invalid.
func (l *Log) keep(ctx context.Context, name string) error {
	all, err := l.describe(ctx, name)
	if s := all[name]; err != nil || s.cut == "" && !s.compact {
		return err
	}
	l.opts.Warn(fmt.Sprintf("topic %s must keep all its records and has %s: its settings are corrected", name, all[name]))
	if err := l.configure(ctx, name, keeping, nil); err != nil {
		return errs.New(errs.Invalid, "topic %s must keep all its records and has %s: %w", name, all[name], err).WithHint("%s", keepHint(name))
	}
	return nil
}

// claimTopics tells other databases that this one has created topics. A database without access to its claimsTopic only warns.
func (l *Log) claimTopics(ctx context.Context, bindings ...binding) {
	bindings = slices.DeleteFunc(bindings, func(b binding) bool { return !b.Made || isInternal(b.Name) || b.Cluster.IsZero() })
	if len(bindings) == 0 {
		return
	}
	name := l.opts.clusterTopic(claimsTopic)
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	d, err := l.cluster.find(ctx, name)
	if err == nil && d.partitions == 0 {
		_, err = l.create(ctx, name, log.Topic{Partitions: 1, Config: map[string]string{"cleanup.policy": "compact"}})
	}
	var b record.Builder
	for i, made := range bindings {
		if b.Add(time.Now().UnixMilli(), []byte(made.Name), made.Cluster[:]); err == nil && (b.Size() > maxBatch/2 || i == len(bindings)-1) {
			err = l.cluster.append(ctx, place{name, 0}, &b)
		}
	}
	if err != nil {
		l.opts.Warn(fmt.Sprintf("other databases of the cluster will not know that this one created topic %s: %v", bindings[0].Name, err))
	}
}

// append writes one batch outside of any transaction.
func (c *cluster) append(ctx context.Context, at place, b *record.Builder) error {
	batch, err := b.Build()
	if err != nil {
		return err
	}
	return c.retry(ctx, func() error {
		got, err := c.produce(ctx, "", map[place][]byte{at: batch})
		return cmp.Or(err, got[at].err)
	})
}

// claims returns the cluster's ids of the topics that a database has created, by name.
func (l *Log) claims(ctx context.Context, topic string) (map[string][]byte, error) {
	_, ends, err := l.cluster.offsets(ctx, topic)
	if err != nil {
		return nil, err
	}
	out := map[string][]byte{}
	err = l.cluster.each(ctx, binding{Name: topic}, 0, 0, ends[0], func(b record.Batch) {
		_ = eachRecord(b.Bytes, func(r record.Record) { out[string(r.Key)] = bytes.Clone(r.Value) })
	})
	return out, err
}

// maker returns the database that has created a topic; "": none that this one may ask.
func (l *Log) maker(ctx context.Context, b binding) string {
	all, _ := l.cluster.metadata(ctx)
	for topic := range all {
		database, ok := strings.CutPrefix(topic, claimsTopic+".")
		if topic == claimsTopic {
			database, ok = DefaultName, true
		}
		if !ok {
			continue
		}
		if claims, _ := l.claims(ctx, topic); bytes.Equal(claims[b.Name], b.Cluster[:]) {
			return database
		}
	}
	return ""
}

// Describe: see log.SharedLog.
func (l *Log) Describe(ctx context.Context, name string) (log.ClusterTopic, error) {
	b := binding{Name: l.newName(name)}
	if err := checkReserved(name); err != nil {
		return log.ClusterTopic{}, err
	}
	d, err := l.cluster.find(ctx, b.Name)
	t := log.ClusterTopic{Name: name, Partitions: d.partitions}
	if b.Cluster = d.id; err != nil || d.partitions == 0 {
		return t, err
	}
	if t.Own = l.made(b); !t.Own {
		if t.Database = l.maker(ctx, b); t.Database == l.opts.Name {
			t.Own, t.Database = true, ""
		}
	}
	return t, nil
}

// Undeclared lists the cluster's topics that the log does not have, but for internal ones.
func (l *Log) Undeclared(ctx context.Context) (out []log.ClusterTopic, err error) {
	all, err := l.cluster.metadata(ctx)
	if err != nil {
		return nil, errs.New(errs.Unavailable, "the Kafka cluster does not list its topics: %w", err)
	}
	for name, d := range all {
		if _, known := l.Topic(name); !known && !isInternal(name) && d.err == nil {
			out = append(out, log.ClusterTopic{Name: name, Partitions: d.partitions})
		}
	}
	slices.SortFunc(out, func(a, b log.ClusterTopic) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// Sample visits up to n committed records from the end of a topic that the log does not have. Errors: NotFound, Denied.
func (l *Log) Sample(ctx context.Context, name string, n int, visit func(partition int32, r record.Record)) error {
	d, err := l.cluster.find(ctx, name)
	if err == nil && (d.partitions == 0 || isInternal(name)) {
		err = errs.New(errs.NotFound, "%w: the Kafka cluster has no topic %q", log.ErrUnknownPartition, name)
	}
	if err != nil {
		return err
	}
	b := binding{Name: name, Cluster: d.id}
	starts, ends, err := l.cluster.offsets(ctx, name)
	for p := int32(0); p < d.partitions && err == nil && n > 0; p++ {
		share := (n + int(d.partitions-p) - 1) / int(d.partitions-p)
		from := max(starts[p], ends[p]-2*int64(share)) // markers take offsets too
		var got fetched
		var last []record.Record
		got, err = l.cluster.fetchOne(ctx, ask{b, p, from, fetchBytes}, true)
		batches, _ := wholeBatches(got.data)
		aborted := newAbortedSet(got.aborted)
		for _, batch := range batches {
			if !aborted.has(batch) {
				_ = eachRecord(batch.Bytes, func(r record.Record) {
					if r.Headers = nil; r.Offset >= from {
						last = append(last[max(len(last)+1-share, 0):], r)
					}
				})
			}
		}
		for _, r := range last {
			visit(p, r)
		}
		n -= len(last)
	}
	return cmp.Or(l.unreadable(b, err), err)
}
