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

// This file looks after the topics that a database owns in the cluster. Several databases may share a cluster, and each may configure and
// delete only the topics that it created. So each lists those in a compacted topic of its own (claimsTopic), which the others read.

// ensureOwn finds or creates __commits and __catalog, and makes sure that the cluster keeps their records.
func (l *Log) ensureOwn(ctx context.Context) (commits, catalog binding, err error) {
	id, err := l.cluster.id(ctx)
	if err != nil {
		return commits, catalog, err
	}
	commits, catalog = l.opts.ownTopics()
	for _, b := range []*binding{&commits, &catalog} {
		d, err := l.cluster.find(ctx, b.Name)
		if err == nil && b == &commits {
			err = l.opts.Follow(id, d.id)
		}
		if err == nil && d.partitions == 0 {
			if d, err = l.create(ctx, b.Name, log.Topic{Partitions: 1}); err == nil && b == &commits {
				err = l.opts.Follow(id, d.id)
			}
		}
		b.Cluster = d.id
		if err == nil {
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

// claimTopics records for other databases that this one has created topics. A database without access to its claimsTopic only warns.
func (l *Log) claimTopics(ctx context.Context, bindings ...binding) {
	bindings = slices.DeleteFunc(bindings, func(b binding) bool { return !b.Made || b.Cluster.IsZero() })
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
		b.Add(time.Now().UnixMilli(), []byte(made.Name), made.Cluster[:])
		if err == nil && (b.Size() > maxBatch/2 || i == len(bindings)-1) {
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

// maker returns the database that has created a topic, or "" if no claimsTopic that can be read lists it.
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
	b := binding{Name: l.opts.clusterTopic(name)}
	if err := checkReserved(name); err != nil {
		return log.ClusterTopic{}, err
	}
	d, err := l.cluster.find(ctx, b.Name)
	t := log.ClusterTopic{Name: name, Partitions: d.partitions}
	b.Cluster = d.id
	if err != nil || d.partitions == 0 {
		return t, err
	}
	if t.Own = l.made(b); !t.Own {
		if t.Database = l.maker(ctx, b); t.Database == l.opts.Name {
			t.Own, t.Database = true, ""
		}
	}
	return t, nil
}
