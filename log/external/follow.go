package external

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/log/topics"
)

const (
	// followBytes bounds the records of __commits that a follower applies at once, and followWait how long a fetch waits for them.
	followBytes = 1 << 20
	followWait  = time.Second
)

// ErrNoDatabase is inside the error of a follower that has nothing to follow.
var ErrNoDatabase = errors.New("the Kafka cluster has no database")

// errFollows is the outcome of every write to a Follower.
var errFollows = errs.New(errs.Unavailable, "%w: it follows a Kafka cluster (--follow)", log.ErrNotLeader).WithHint("Write to the server that runs without --follow.")

// Follower is the log of a database that another node writes. It has the writer's Positions and entries, and changes nothing in the cluster.
type Follower struct{ *Log }

var (
	_ log.SharedLog  = (*Follower)(nil)
	_ log.Replicated = (*Follower)(nil)
)

// OpenFollower connects and reads what the writer has committed. It ignores the options Replication, Needs, Grown and Dropping.
// Errors: those of Open, NotFound (the cluster does not have the database).
func OpenFollower(ctx context.Context, o Options) (*Follower, error) {
	o.Grown, o.Dropping = nil, nil
	l, err := open(ctx, o, func(l *Log, ctx context.Context) error { return l.recoverAsFollower(ctx, l.findOwn, errFollows) })
	if err != nil {
		return nil, err
	}
	return &Follower{l}, nil
}

// recoverAsFollower opens a log that does not write, and reads what is committed. The function own finds __commits and __catalog.
// Writes then fail with refusal.
func (l *Log) recoverAsFollower(ctx context.Context, own func(context.Context) (commits, catalog binding, err error), refusal error) error {
	l.follows.Store(true)
	l.queue.close(refusal)
	commits, catalog, err := own(ctx)
	if err == nil {
		err = l.resumeIndex(ctx, commits, catalog)
	}
	if err != nil {
		return err
	}
	gone, err := l.recoverTopics(ctx)
	if err != nil {
		return err
	}
	l.forget(gone)
	if err = l.ReadCommitted(ctx); err == nil {
		_, err = l.checkCommits()
	}
	if err != nil {
		return cmp.Or(l.deniedCommits(err), err)
	}
	l.scanner.follow()
	l.lookAtAll(ctx, true)
	_, err = l.save()
	return err
}

// ReadCommitted reads what is committed in __commits by now. It is for a log that follows, before it runs.
func (l *Log) ReadCommitted(ctx context.Context) error {
	var stable int64
	err := l.cluster.retry(ctx, func() (err error) { stable, err = l.stableCommits(ctx); return err })
	if err != nil {
		return err
	}
	return l.advanceTo(ctx, stable)
}

// advanceTo takes in __commits up to an offset.
func (l *Log) advanceTo(ctx context.Context, offset int64) (err error) {
	for err == nil && l.mu.Offset < offset {
		err = l.cluster.retry(ctx, func() error { _, err := l.advance(ctx); return err })
	}
	return err
}

// findOwn finds __commits and __catalog.
func (l *Log) findOwn(ctx context.Context) (commits, catalog binding, err error) {
	id, err := l.cluster.id(ctx)
	if err != nil {
		return commits, catalog, err
	}
	commits, catalog = l.opts.ownTopics()
	for _, b := range []*binding{&commits, &catalog} {
		d, err := l.cluster.find(ctx, b.Name)
		b.Cluster = d.id
		if err == nil && d.partitions == 0 {
			err = errs.New(errs.NotFound, "%w %q to follow: topic %s does not exist", ErrNoDatabase, l.opts.Name, b.Name).
				WithHint("Start a server without --follow first, or check --brokers-name.")
		}
		if err != nil {
			return commits, catalog, err
		}
	}
	return commits, catalog, l.opts.Follow(id, commits.Cluster)
}

// Run follows __commits until ctx ends. It waits through outages, and returns the cause when the log cannot continue. It may be called once.
func (f *Follower) Run(ctx context.Context) error {
	if f.running.Swap(true) {
		return errs.New(errs.Internal, "the log is already running")
	}
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { f.monitor(ctx) })
	err := f.follow(ctx)
	f.fail(cmp.Or(err, error(errs.New(errs.Unavailable, "the log is stopping"))))
	stop()
	wg.Wait()
	return err
}

func (f *Follower) follow(ctx context.Context) error {
	for unsaved := 0; ; {
		n, err := f.advance(ctx)
		if err == nil {
			_, err = f.checkCommits()
		}
		if unsaved += n; err == nil && unsaved >= saveEvery {
			unsaved = 0
			_, err = f.save()
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errs.Is(err, errs.Corrupt), errs.Is(err, errs.Unsupported):
			return err
		case isUnknown(err) && f.lookAt(ctx, f.commits.topic):
			return errs.New(errs.NotFound, "the database was deleted: topic %s is gone from the cluster", f.commits.topic.Name)
		case err != nil:
			f.scanner.fail(f.commits, cmp.Or(f.deniedCommits(err), err))
			clock.Sleep(ctx, outagePause)
		}
	}
}

// followed is a record of __commits with the changes of topics that its append makes.
type followed struct {
	commit commit
	from   source
	topics []log.TopicRecord
}

// advance takes in one fetch of __commits, and returns how many records that had. After an error that may pass, it has taken in nothing.
func (l *Log) advance(ctx context.Context) (int, error) {
	from := l.mu.Offset // only its caller changes that
	broker, err := l.cluster.leader(ctx, l.opts.commitsPlace())
	if err != nil {
		return 0, err
	}
	got, err := l.cluster.fetch(ctx, l.cluster.poller, broker, []ask{{l.commits.topic, 0, from, followBytes}}, readCommitted, followWait)
	if err == nil {
		err = l.explainCommits(got[0], from)
	}
	if err != nil {
		return 0, err
	}
	var all []followed
	r := commitReader{log: l, next: from, visit: func(c *commit, from source) error {
		l.noteProducer(from.producer) // readTopics recognizes the writer's records by their producer id.
		all = append(all, followed{commit: *c, from: from})
		return nil
	}}
	if _, err = r.read(got[0]); err == nil {
		err = l.readTopics(ctx, all)
	}
	if err == nil {
		err = l.applyFollowed(all, r.next)
	}
	return len(all), err
}

// readTopics reads the catalog's records that appends name.
func (l *Log) readTopics(ctx context.Context, all []followed) error {
	p := log.Partition{Topic: log.CatalogTopicID}
	h := history{log: l, windows: map[log.Partition]*window{p: {}}, bytes: followBytes}
	for i := range all {
		for _, r := range all[i].commit.refs {
			if r.partition != p || !r.own() {
				continue
			}
			batches, err := h.read(ctx, r, &partition{})
			if err != nil {
				return err
			}
			if countRecords(batches) != r.count {
				return errs.New(errs.Corrupt, "the cluster has removed offsets %d to %d of %s", r.base, r.end()-1, log.CatalogTopic).WithHint("Restore a backup.")
			}
			for b, err := range record.Batches(batches) {
				if err == nil {
					all[i].topics, err = topics.Records(all[i].topics, b)
				}
				if err != nil {
					return errs.New(errs.Corrupt, "offset %d of %s: %w", r.base, log.CatalogTopic, err)
				}
			}
		}
	}
	return nil
}

// applyFollowed lets readers see records of __commits. next is the offset after them.
func (l *Log) applyFollowed(all []followed, next int64) (err error) {
	var gone []binding
	scanned, news := map[log.Partition]int64{}, &log.Entry{}
	l.mu.Lock()
	for i := 0; i < len(all) && err == nil; i++ {
		if err = l.takeCommit(&all[i].commit, all[i].from); err != nil {
			break
		}
		for _, r := range all[i].commit.refs {
			if _, known := scanned[r.partition]; !known {
				news.Batches = append(news.Batches, log.PartitionBatch{Partition: r.partition})
			}
			scanned[r.partition] = l.mu.partition(r.partition).scanned
		}
		gone, err = l.applyTopicsLocked(gone, all[i].topics)
	}
	if err != nil {
		l.mu.torn = true
	} else if next > l.mu.Offset {
		l.mu.Offset = next
		l.changedLocked()
	}
	l.mu.Unlock()
	if slices.ContainsFunc(all, func(f followed) bool { return len(f.topics)+len(f.commit.bindings) > 0 }) {
		l.scanner.follow()
		l.forget(gone)
	}
	l.scanner.skip(scanned, next)
	l.notify.Send(news)
	return err
}

// deniedCommits explains a fault of reading __commits that is a missing privilege; nil: it is another.
func (l *Log) deniedCommits(fault error) error {
	if err := l.unreadable(l.commits.topic, fault); errs.Is(err, errs.Denied) {
		return err
	}
	return nil
}

// Role implements log.Replicated. It never changes, and the leader is not known.
func (f *Follower) Role() (log.Role, <-chan struct{}) { return log.Role{Term: 1, Log: f}, nil }

// Shared returns the follower instead of the Log that it embeds, whose CatchUp does not wait for the writer.
func (f *Follower) Shared() log.SharedLog { return f }

// BeginBulk fails with log.ErrNotLeader.
func (f *Follower) BeginBulk(context.Context) (log.Bulk, error) { return nil, errFollows }
