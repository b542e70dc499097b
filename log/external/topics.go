package external

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/topics"
)

// ensureAll creates, adopts or changes the topics of an append in the cluster, before anything is written to them. When the append is refused
// after all, an empty topic is left behind, which the next one of its name replaces. begins are the start offsets of the partitions.
func (l *Log) ensureAll(ctx context.Context, it *item) (bindings []binding, begins []ref, err error) {
	if len(it.topics) == 0 {
		return nil, nil, nil
	}
	l.mu.RLock()
	after := l.mu.topics.Clone()
	l.mu.RUnlock()
	last := map[string]log.TopicRecord{} // Only the last record of each topic counts.
	for _, r := range it.topics {
		after.Apply(r)
		r.Vacant = r.Vacant || last[r.ID].Vacant
		last[r.ID] = r
	}
	for _, r := range it.topics {
		r, ok := last[r.ID]
		delete(last, r.ID)
		if !ok || r.Dropped {
			continue
		}
		id, _ := topics.ParseID(r.ID)
		t := log.Topic{ID: id, Name: cmp.Or(r.Becomes, r.Name), Partitions: r.Partitions, Config: r.Config, Sharded: after.ByID[id].Sharded}
		if err := checkReserved(t.Name); err != nil {
			return nil, nil, err
		}
		if err := checkSettings(t); err != nil {
			return nil, nil, err
		}
		if before, known := l.TopicByID(id); known {
			if err := l.alter(ctx, before, t); err != nil {
				return nil, nil, err
			}
			continue
		}
		if t.Sharded && l.CopiesSchemas() {
			return nil, nil, errs.New(errs.Unsupported, "a sharded stream is not supported with --registry").
				WithDetail("The writer does not read its records, so it cannot copy the schemas that they name.")
		}
		written := r.Becomes != "" || slices.ContainsFunc(it.partitions(), func(p log.Partition) bool { return p.Topic == id })
		b, refs, err := l.ensure(ctx, t, written, r.Vacant)
		if err != nil {
			return nil, nil, err
		}
		bindings, begins = append(bindings, b), append(begins, refs...)
	}
	return bindings, begins, nil
}

// ensure creates a topic in the cluster, or adopts the existing one. written is set if its declaration comes with records. vacant is set if
// no other program had a topic of that name when the declaration was checked; one that has appeared since is then a conflict.
func (l *Log) ensure(ctx context.Context, t log.Topic, written, vacant bool) (b binding, begins []ref, err error) {
	b = binding{ID: t.ID, Name: l.opts.clusterTopic(t.Name), Made: true}
	d, err := l.cluster.find(ctx, b.Name)
	if err != nil {
		return b, nil, err
	}
	b.Cluster = d.id
	if d.partitions == 0 {
		d, err = l.create(ctx, b.Name, t)
		b.Cluster = d.id
		if err == nil && (vacant || !isInternal(b.Name)) {
			l.claimTopics(ctx, b)
		}
		return b, nil, err
	}
	replaces := l.made(b) // The cluster's topic belonged to an earlier topic of this log, whose records the new one skips.
	b.Made = replaces || isInternal(b.Name) && !vacant || l.maker(ctx, b) == l.opts.Name
	isLeftOver := b.Made && !replaces // The topic is this database's, but no binding records it.
	if isLeftOver && l.isEmpty(ctx, b, d.partitions) && l.remove(ctx, b) == nil {
		return l.ensure(ctx, t, written, vacant)
	}
	if vacant && !b.Made {
		return b, nil, errAppeared(b.Name)
	}
	if d.partitions != t.Partitions && (!b.Made || d.partitions > t.Partitions) {
		return b, nil, errs.New(errs.Invalid, "%w: the cluster has a topic %q with %d partitions, not %d", log.ErrInvalidTopic, t.Name, d.partitions, t.Partitions).
			WithHint("Specify WITH (partitions = %d).", d.partitions)
	}
	var starts, ends map[int32]int64
	if err = l.cluster.retry(ctx, func() (err error) { starts, ends, err = l.cluster.offsets(ctx, b.Name); return err }); err != nil {
		return b, nil, cmp.Or(l.unreadable(b, err), err)
	}
	if replaces || isInternal(b.Name) {
		starts = ends
	}
	for i := range d.partitions {
		p := log.Partition{Topic: t.ID, Index: i}
		if written && starts[i] < ends[i] {
			return b, nil, errHistory(b.Name)
		}
		begins = append(begins, ref{kind: refForeign, partition: p, base: starts[i]}, ref{kind: refAdopted, partition: p, base: ends[i]})
	}
	if b.Made {
		if err := l.grow(ctx, b.Name, t.Partitions); err != nil {
			return b, begins, err
		}
		return b, begins, l.configure(ctx, b.Name, l.config(t, d.replicas), nil)
	}
	// This fetch only tests the privilege to read the topic.
	if _, err := l.cluster.fetchOne(ctx, ask{b, 0, ends[0], 1}, readUncommitted); errors.Is(err, kerr.TopicAuthorizationFailed) {
		return b, nil, deniedError(b.Name)
	}
	return b, begins, l.adopt(ctx, t, b.Name)
}

func errAppeared(topic string) error {
	return errs.New(errs.Conflict, "could not serialize access: another client has just created topic %s", topic).WithHint("Retry the transaction.")
}

// isEmpty reports whether a topic certainly has no committed record.
func (l *Log) isEmpty(ctx context.Context, b binding, partitions int32) bool {
	for i := range partitions {
		for next := int64(0); ; {
			got, err := l.cluster.fetchOne(ctx, ask{b, i, next, fetchBytes}, readCommitted)
			batches, damage := wholeBatches(got.data)
			if err != nil || damage != nil || len(batches) == 0 && next < got.end {
				return false
			}
			if len(batches) == 0 {
				break
			}
			aborted := newAbortedSet(got.aborted)
			for _, batch := range batches {
				next = batch.LastOffset() + 1
				if !aborted.has(batch) {
					return false
				}
			}
		}
	}
	return true
}

// create creates a topic with explicit settings, and waits until the brokers know it.
func (l *Log) create(ctx context.Context, name string, t log.Topic) (d described, err error) {
	replicas := l.opts.Replication
	if replicas == 0 {
		all, err := l.cluster.admin.BrokerMetadata(ctx)
		if err != nil {
			return d, errs.New(errs.Unavailable, "the Kafka cluster does not list its brokers: %w", err)
		}
		replicas = min(3, max(len(all.Brokers), l.settingsOf(l.opts.commitsPlace().topic).replicas)) // a broker that is down still counts
	}
	config := map[string]*string{}
	for name, v := range l.config(t, replicas) {
		config[name] = &v
	}
	tried := false
	err = l.cluster.retry(ctx, func() error {
		resp, err := l.cluster.admin.CreateTopic(ctx, t.Partitions, int16(replicas), config, name)
		isConfigRefused := errors.Is(err, kerr.PolicyViolation) || errors.Is(err, kerr.InvalidConfig)
		if isConfigRefused && isInternal(name) && config["max.message.bytes"] != nil {
			l.opts.Warn(fmt.Sprintf("topic %s gets the brokers' own limit on the size of a record: %s", name, resp.ErrMessage))
			delete(config, "max.message.bytes")
			resp, err = l.cluster.admin.CreateTopic(ctx, t.Partitions, int16(replicas), config, name)
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(err, kerr.TopicAlreadyExists):
			// An earlier attempt may have created the topic, although its answer was lost.
			if isOurs := isInternal(name) || tried && l.hasSettings(ctx, name, config); isOurs {
				return nil
			}
			return errAppeared(name)
		case errors.Is(err, kerr.TopicAuthorizationFailed):
			return errs.New(errs.Denied, "the Kafka cluster denies creating topic %s", name).WithHint("Allow Create on it, or create it in the cluster first.")
		case retriable(err):
			tried = true
			return err
		case errors.Is(err, kerr.InvalidReplicationFactor), errors.Is(err, kerr.PolicyViolation):
			return errs.New(errs.Invalid, "%w: topic %q with %d replicas: %s", log.ErrInvalidTopic, name, replicas, resp.ErrMessage).
				WithHint("Choose a number of replicas that the cluster allows with --brokers-replication-factor, or create the topic there first.")
		case errors.Is(err, kerr.InvalidTopicException):
			return errs.New(errs.Invalid, "%w: topic %q: %s", log.ErrInvalidTopic, name, resp.ErrMessage).
				WithHint("Kafka treats '.' and '_' in topic names as equal. Name another topic with WITH (topic = '...').")
		}
		return errs.New(errs.Invalid, "%w: topic %q: %s: %w", log.ErrInvalidTopic, name, resp.ErrMessage, err)
	})
	if err != nil {
		return d, err
	}
	err = l.cluster.retry(ctx, func() (err error) {
		if d, err = l.cluster.find(ctx, name); err == nil && len(d.leaders) < int(t.Partitions) {
			err = kerr.UnknownTopicOrPartition
		}
		return err
	})
	_, _ = l.describe(ctx, name) // This remembers the topic's settings. After an error the defaults are assumed.
	return d, err
}

// hasSettings reports whether a topic was given exactly these settings. That distinguishes a topic whose creation was not answered from
// another program's.
func (l *Log) hasSettings(ctx context.Context, name string, config map[string]*string) bool {
	all, err := l.cluster.admin.DescribeTopicConfigs(ctx, name)
	if err != nil || len(all) != 1 {
		return false
	}
	given := map[string]*string{}
	for _, v := range all[0].Configs {
		if v.Source == kmsg.ConfigSourceDynamicTopicConfig && v.Value != nil {
			given[v.Key] = v.Value
		}
	}
	return maps.EqualFunc(given, config, func(a, b *string) bool { return *a == *b })
}

// made reports whether a topic of the cluster is one that this log made, for whatever topic of its own.
func (l *Log) made(b binding) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, old := range l.mu.Bindings {
		if old.Made && old.Name == b.Name && old.Cluster == b.Cluster {
			return true
		}
	}
	return false
}

// writable refuses to write a topic that is gone, or another registry's.
func (l *Log) writable(id log.TopicID) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if t, b := l.mu.topics.ByID[id], l.bindingLocked(id); t != nil && t.Name == log.SchemasTopic && !b.Made {
		return errs.New(errs.Denied, "topic %s belongs to another schema registry, and is only read here", b.Name).WithHint("Register the schema there.")
	}
	return l.mu.gone[id]
}

// alter brings a topic of the cluster to its new number of partitions and settings. A topic that another client created keeps its settings.
func (l *Log) alter(ctx context.Context, before, after log.Topic) error {
	b, _ := l.binding(log.Partition{Topic: before.ID})
	if before.Name != after.Name && l.opts.clusterTopic(after.Name) != b.Name {
		return errs.New(errs.Unsupported, "%w: a topic on a Kafka cluster keeps its name", log.ErrInvalidTopic)
	}
	if after.Partitions > before.Partitions {
		if err := l.grow(ctx, b.Name, after.Partitions); err != nil {
			return err
		}
	}
	if !b.Made && keptWhole(&after) && !keptWhole(&before) {
		return l.adopt(ctx, after, b.Name)
	}
	if !b.Made || maps.Equal(before.Config, after.Config) {
		return nil
	}
	replicas := l.settingsOf(b.Name).replicas
	return l.configure(ctx, b.Name, l.config(after, replicas), l.config(before, replicas))
}

// grow adds partitions to a topic that has fewer.
func (l *Log) grow(ctx context.Context, name string, partitions int32) error {
	d, err := l.cluster.find(ctx, name)
	if err != nil || d.partitions >= partitions {
		return err
	}
	resp, err := l.cluster.admin.UpdatePartitions(ctx, int(partitions), name)
	if err = cmp.Or(err, resp.Error()); err != nil {
		return errs.New(errs.Unavailable, "topic %q: %w", name, err)
	}
	l.cluster.forget(name)
	return nil
}

// removeAll deletes the dropped topics that this log created, except those that another topic has replaced.
func (l *Log) removeAll(ctx context.Context, gone []binding) {
	l.mu.RLock()
	used := map[string]bool{}
	for id := range l.mu.topics.ByID {
		used[l.bindingLocked(id).Name] = true
	}
	l.mu.RUnlock()
	for i, b := range gone {
		if b.Made && !used[b.Name] {
			if err := l.remove(ctx, b); err != nil {
				l.opts.Warn(fmt.Sprintf("topic %s was dropped and is still in the cluster, the next start tries again to delete it: %v", b.Name, err))
				continue
			}
		}
		l.forget(gone[i : i+1])
	}
}

// forget drops what is known of dropped topics.
func (l *Log) forget(gone []binding) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range gone {
		delete(l.mu.Bindings, b.ID)
		delete(l.mu.Written, b.ID)
		delete(l.mu.gone, b.ID)
	}
}

// remove deletes a topic from the cluster, unless another one has its name by now, and waits until it is gone.
func (l *Log) remove(ctx context.Context, b binding) error {
	d, err := l.cluster.find(ctx, b.Name)
	if err != nil || d.partitions == 0 || d.id != b.Cluster {
		return err
	}
	all, err := l.cluster.admin.DeleteTopics(ctx, b.Name)
	if err = cmp.Or(err, all[b.Name].Err); err != nil {
		return err
	}
	return l.cluster.retry(ctx, func() error {
		if again, err := l.cluster.find(ctx, b.Name); err != nil || again.partitions > 0 && again.id == d.id {
			return errors.Join(err, kerr.UnknownTopicOrPartition) // not yet
		}
		return nil
	})
}

// emptyReplaced removes the records of dropped topics that the round's new topics have replaced, so that consumers do not read them.
func (w *writer) emptyReplaced(ctx context.Context) {
	var below kadm.Offsets
	for _, o := range w.ordered {
		for _, r := range o.commit.refs {
			if b, _ := w.log.binding(r.partition); b.Made && r.kind == refForeign && r.count == 0 && r.base > 0 {
				below.AddOffset(b.Name, r.partition.Index, r.base, -1)
			}
		}
	}
	if len(below) == 0 {
		return
	}
	resp, err := w.log.cluster.admin.DeleteRecords(ctx, below)
	if err = cmp.Or(err, resp.Error()); err != nil {
		w.log.opts.Warn(fmt.Sprintf("the records of a dropped relation are still in %s: %v", strings.Join(slices.Sorted(maps.Keys(below)), ", "), err))
	}
}
