package external

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

const (
	// thinnedProperty is set once the operator has accepted that compaction may have removed properties.
	thinnedProperty = "kafka/compacted-commits"
	// damagedProperty is the summary's Damaged that the operator has accepted.
	damagedProperty = "kafka/damaged-commits"
)

// recover claims the log and reads what the cluster has: __commits first, then the catalog's records that it names.
func (l *Log) recover(ctx context.Context) error {
	commits, catalog, err := l.ensureOwn(ctx)
	if err != nil {
		return err
	}
	if err := l.resumeIndex(ctx, commits, catalog); err != nil {
		return err
	}
	w := newWriter(l)
	l.writer = w
	if err := w.takeOver(ctx); err != nil {
		return err
	}
	if err := l.readIndex(ctx); err != nil {
		return err
	}
	l.commits.fetched, l.mu.defined = w.offset, l.mu.end()
	gone, err := l.recoverTopics(ctx)
	if err != nil {
		return err
	}
	w.rewind()
	if err := l.noteAtStart(ctx); err != nil {
		return err
	}
	if err := w.commit(ctx); err != nil {
		return err
	}
	l.removeAll(ctx, gone)
	l.checkAtStart(ctx)
	_, err = l.save()
	return err
}

// resumeIndex opens the index, and checks that the cluster still has what that has read.
func (l *Log) resumeIndex(ctx context.Context, commits, catalog binding) error {
	if err := l.openIndex(commits.Cluster); err != nil {
		return err
	}
	l.commits = &scan{topic: commits, inbox: inbox{fetched: l.mu.Offset}}
	l.mu.Bindings[log.CatalogTopicID] = catalog
	if l.mu.Offset == 0 {
		return nil
	}
	var ends map[int32]int64
	err := l.cluster.retry(ctx, func() (err error) { _, ends, err = l.cluster.offsets(ctx, commits.Name); return err })
	if err == nil && ends[0] < l.mu.Offset {
		return l.explainCommits(fetched{end: ends[0], err: kerr.OffsetOutOfRange}, l.mu.Offset)
	}
	return err
}

// openIndex opens the index, and empties one that is damaged or of another __commits.
func (l *Log) openIndex(commits log.TopicID) (err error) {
	var sum *summary
	if l.index, err = openIndex(l.opts.Dir, l.opts.Warn, l.opts.Fatal); err == nil {
		sum, err = l.index.load()
	}
	if err == nil && sum != nil && sum.Commits == commits {
		l.mu.summary = sum
		return nil
	}
	l.mu.summary = newSummary(commits)
	if l.opts.Dir == "" {
		return err
	}
	if err != nil {
		l.opts.Warn(fmt.Sprintf("%v; it is rebuilt", err))
	}
	if l.index != nil {
		_ = l.index.db.Close()
	}
	if l.index, err = nil, os.RemoveAll(l.opts.Dir); err == nil {
		l.index, err = openIndex(l.opts.Dir, l.opts.Warn, l.opts.Fatal)
	}
	return err
}

// readIndex brings the index up to the record by which this writer has claimed the log. A later record of another writer fences this one.
func (l *Log) readIndex(ctx context.Context) error {
	w, claimed := l.writer, false
	next, err := l.readCommits(ctx, l.mu.Offset, w.offset, func(c *commit, from source) error {
		if claimed && c.writer != resumption {
			return fencedError(w.producer.id)
		}
		claimed = claimed || c.writer == w.id
		return l.takeCommit(c, from)
	})
	w.offset, l.mu.Offset = next, next
	return err
}

// takeCommit adds a record that was read from __commits to the index. The caller holds mu once the log runs.
func (l *Log) takeCommit(c *commit, from source) error {
	if from.damaged > 0 {
		l.mu.Damaged = from.damaged
		return nil
	}
	l.mu.Ours[from.producer], l.mu.Thinned = true, l.mu.Thinned || from.afterHole && !l.mu.Claimed
	if want := l.mu.Sequence + 1; c.position.Sequence > 0 && c.position != l.mu.position(want) {
		return errs.New(errs.Corrupt, "%s has position %v where %d is expected: the cluster has lost records, or two writers have used it", CommitsTopic, c.position, want).
			WithHint("Start on the last writer's data directory, or restore a backup and start it without --brokers.")
	}
	return l.index.add(l.mu.summary, c)
}

// recoverTopics applies the catalog's records, and returns the topics that were dropped and may still be in the cluster.
func (l *Log) recoverTopics(ctx context.Context) (gone []binding, err error) {
	p := log.Partition{Topic: log.CatalogTopicID}
	b, err := l.Bounds(p)
	if err != nil {
		return nil, err
	}
	r := record.NewReader(l, p, b.Start, b.End)
	for r.Next(ctx) {
		rs, err := topics.Records(nil, r.Batch())
		if err == nil {
			gone, err = l.applyTopicsLocked(gone, rs)
		}
		if err != nil {
			return nil, err
		}
	}
	if r.Err() != nil {
		return nil, r.Err()
	}
	// The reader passes over what the cluster has removed.
	if start := l.start(p); start > l.mu.partition(p).First || r.Offset() < b.End {
		return nil, errs.New(errs.Corrupt, "the cluster has offsets %d to %d of %s, %s names records up to %d", start, r.Offset(), log.CatalogTopic, CommitsTopic, b.End).
			WithHint("Restore a backup.")
	}
	return gone, nil
}

// checkCommits fails if a restore into this log (a fork) is unfinished, or if __commits has lost records and the operator has not accepted
// that. With Options.AcceptLoss it returns the properties that record the acceptance for later starts.
func (l *Log) checkCommits() (accepted map[string][]byte, err error) {
	if err := forkStateOf(l.mu.properties.Values).check(); err != nil {
		return nil, err
	}
	accepted = map[string][]byte{}
	if l.mu.Thinned && l.mu.properties.Values[thinnedProperty] == nil {
		accepted[thinnedProperty] = []byte("accepted")
		if !l.opts.AcceptLoss {
			return nil, errs.New(errs.Corrupt, "the cluster has compacted %s, which may have removed roles, passwords and sequences", l.commits.topic.Name).
				WithHint("Restore a backup. Or start once with --brokers-accept-loss, and set the roles and passwords again: without them every client is a superuser.")
		}
	}
	if damaged := fmt.Append(nil, l.mu.Damaged); l.mu.Damaged > 0 && string(l.mu.properties.Values[damagedProperty]) != string(damaged) {
		accepted[damagedProperty] = damaged
		if !l.opts.AcceptLoss {
			return nil, errs.New(errs.Corrupt, "the record at offset %d of %s is damaged, and may have held a commit, roles or passwords", l.mu.Damaged, l.commits.topic.Name).
				WithHint("Restore a backup. Or start once with --brokers-accept-loss, and check the roles and passwords: without them every client is a superuser.")
		}
	}
	return accepted, nil
}

// noteAtStart adds one record to the writer's round. It stores what Options.AcceptLoss accepts, and the cluster's ids of topics that lack
// one. It removes the marks and loss alarms of dropped topics, and with AcceptLoss all loss alarms.
func (l *Log) noteAtStart(ctx context.Context) error {
	accepted, err := l.checkCommits()
	if err != nil {
		return err
	}
	c := commit{properties: accepted}
	for name := range l.mu.properties.Values {
		if rest, ok := strings.CutPrefix(name, markPrefix); ok {
			id, _, _ := strings.Cut(rest, "/")
			if topic, _ := topics.ParseID(id); l.mu.topics.ByID[topic] == nil {
				c.properties[name] = nil
			}
		}
		if id, ok := strings.CutPrefix(name, lossPrefix); ok {
			if topic, _ := topics.ParseID(id); l.opts.AcceptLoss || l.mu.topics.ByID[topic] == nil {
				c.properties[name] = nil
			}
		}
	}
	for id := range l.mu.topics.ByID {
		if b := l.bindingLocked(id); b.Cluster.IsZero() {
			if d, err := l.cluster.find(ctx, b.Name); err == nil && !d.id.IsZero() {
				b.Cluster = d.id
				c.bindings = append(c.bindings, b)
			}
		}
	}
	if len(c.properties) == 0 {
		c.properties = nil
	}
	if len(c.properties)+len(c.bindings) > 0 {
		l.writer.note(c)
	}
	return nil
}
