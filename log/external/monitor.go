package external

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

const (
	// lookEvery is how often the cluster is asked for the ids and partitions of topics. Every settingsEvery times it is asked for their settings.
	lookEvery     = 2 * time.Second
	settingsEvery = 15
	// outageTime is how long a fault lasts before it is an alarm.
	outageTime = 3 * time.Second
	// lossPrefix begins the properties that say what a topic has lost. Its id follows.
	lossPrefix = "kafka/loss/"
)

// monitor notices what others change in the cluster, until ctx ends.
func (l *Log) monitor(ctx context.Context) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	told := false
	for i := 1; ; i++ {
		for id, partitions := range l.lookAtAll(ctx, i%settingsEvery == 0) {
			if t, ok := l.TopicByID(id); ok && l.opts.Grown != nil && !l.follows.Load() {
				timed, cancel := context.WithTimeout(ctx, requestTimeout)
				if err := l.opts.Grown(timed, t, partitions); err != nil && ctx.Err() == nil {
					l.opts.Warn(fmt.Sprintf("topic %s has %d partitions in the cluster, of which the first %d are read: %v", t.Name, partitions, t.Partitions, err))
				}
				cancel()
			}
		}
		if l.follows.Load() { // A follower has no running scanner, so it learns here where partitions begin, and whether they may be read
			_ = l.scanner.poll(ctx, l.scanner.of())
		}
		if err := l.Outage(); err != nil && !told {
			l.opts.Warn(err.Error())
		} else if err == nil && told {
			l.opts.Warn("the Kafka cluster is available again")
		}
		told = l.Outage() != nil
		select {
		case <-tick.C:
		case <-l.look:
			clock.Sleep(ctx, faultPause)
		case <-ctx.Done():
			return
		}
	}
}

// lookAtAll compares the log's topics with the cluster's, and returns the partitions of those that have more there.
func (l *Log) lookAtAll(ctx context.Context, settings bool) (grown map[log.TopicID]int32) {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	topics, bindings := l.Topics(), map[log.TopicID]binding{}
	names := []string{l.commits.topic.Name}
	for _, t := range topics {
		if b, err := l.binding(log.Partition{Topic: t.ID}); err == nil {
			bindings[t.ID], names = b, append(names, b.Name)
		}
	}
	all, err := l.cluster.metadata(ctx, names...)
	if err != nil {
		return nil
	}
	if settings {
		_, _ = l.describe(ctx, names...) // After an error the settings that were last seen stay.
	}
	l.mu.Lock()
	for name, d := range all {
		s := l.mu.settings[name]
		s.replicas = d.replicas
		l.mu.settings[name] = s
	}
	l.mu.Unlock()
	grown = map[log.TopicID]int32{}
	for _, t := range topics {
		if b, ok := bindings[t.ID]; ok && !l.compare(ctx, b, all[b.Name]) && !t.Internal && all[b.Name].partitions > t.Partitions {
			grown[t.ID] = all[b.Name].partitions
		}
	}
	return grown
}

// lookAt reports whether a topic is gone from the cluster.
func (l *Log) lookAt(ctx context.Context, b binding) bool {
	all, err := l.cluster.metadata(ctx, b.Name)
	return err == nil && l.compare(ctx, b, all[b.Name])
}

// compare reports whether the topic b is gone: by the metadata d, it was deleted, or created again with another id. It keeps l.mu.gone up
// to date, and warns when a topic goes.
func (l *Log) compare(ctx context.Context, b binding, d described) bool {
	verdict := func() error {
		switch {
		case errors.Is(d.err, kerr.UnknownTopicOrPartition):
			return &errs.Error{Kind: errs.NotFound, State: codes.ObjectNotInPrerequisiteState, Hint: redeclare,
				Message: fmt.Sprintf("topic %s is not in the cluster any more", b.Name)}
		case d.err == nil && d.id != b.Cluster && !b.Cluster.IsZero():
			return l.replaced(b.Name)
		}
		return nil
	}
	l.mu.RLock()
	before := l.mu.gone[b.ID]
	l.mu.RUnlock()
	// One broker's metadata may be behind.
	for i := 0; i < 4 && before == nil && verdict() != nil; i++ {
		clock.Sleep(ctx, faultPause)
		all, err := l.cluster.metadata(ctx, b.Name)
		d = all[b.Name]
		if err != nil {
			return false
		}
	}
	now := verdict()
	if d.err != nil && now == nil {
		return before != nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.gone, b.ID)
	if now == nil || l.mu.topics.ByID[b.ID] == nil {
		return now != nil
	}
	l.mu.gone[b.ID] = now
	if before == nil {
		l.opts.Warn(now.Error())
		l.changedLocked()
		signal(l.queue.wake)
	}
	return true
}

const redeclare = "Its relation keeps its rows and gets no new ones. Copy those that you need, drop the relation, and declare it again."

func (l *Log) replaced(topic string) error {
	return &errs.Error{Kind: errs.NotFound, State: codes.ObjectNotInPrerequisiteState, Hint: redeclare,
		Message: fmt.Sprintf("topic %s was deleted and created again in the cluster, or has lost its newest records", topic)}
}

func deniedError(topic string) error {
	return errs.New(errs.Denied, "the Kafka cluster denies reading topic %s", topic).WithHint("Allow Read and Describe on it for the server's Kafka user.")
}

func isUnknown(err error) bool {
	return errors.Is(err, kerr.UnknownTopicID) || errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.InconsistentTopicID)
}

// unreadable returns why a topic cannot be read until an operator acts, or nil if its last fault may be temporary. Errors: NotFound, Denied,
// Corrupt.
func (l *Log) unreadable(b binding, fault error) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	switch {
	case l.mu.gone[b.ID] != nil:
		return l.mu.gone[b.ID]
	case errors.Is(fault, kerr.TopicAuthorizationFailed):
		return deniedError(b.Name)
	case errs.Is(fault, errs.Corrupt):
		return errs.New(errs.Corrupt, "topic %s cannot be read: %w", b.Name, fault).WithHint("Delete the records up to that batch in the cluster.")
	}
	return nil
}

// status is whether the writer's requests get through.
type status struct {
	mu struct {
		sync.Mutex
		since time.Time // of the first fault since the last commit
		cause error
		busy  time.Time // since when a request is on its way
	}
}

// fail notes a fault of the writer; nil: it has committed.
func (s *status) fail(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.cause == nil {
		s.mu.since = time.Now()
	}
	s.mu.cause = cause
}

// writing notes a request until done is called.
func (s *status) writing() (done func()) {
	set := func(t time.Time) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.busy = t
	}
	set(time.Now())
	return func() { set(time.Time{}) }
}

// Outage returns why the log cannot commit now; nil: it can. Errors: Unavailable.
func (l *Log) Outage() error {
	in := l.scanner.state(l.commits)
	s := &l.status
	s.mu.Lock()
	defer s.mu.Unlock()
	cause, since := in.err, in.since
	switch {
	case cause != nil && time.Since(since) > outageTime:
	case s.mu.cause != nil && time.Since(s.mu.since) > outageTime:
		cause, since = s.mu.cause, s.mu.since
	case !s.mu.busy.IsZero() && time.Since(s.mu.busy) > answerTime:
		cause, since = errors.New("a write is not acknowledged"), s.mu.busy
	default:
		return nil
	}
	return errs.New(errs.Unavailable, "the Kafka cluster is not available since %s: %w", since.UTC().Format(time.RFC3339), cause).
		WithHint("The server waits, and continues when the cluster is back. Check the brokers, their in-sync replicas and the ACLs.")
}

// Alarm is a lasting fault of a topic. Err has the remedy as its hint.
type Alarm struct {
	Topic log.Topic
	Err   error
}

// Alarms lists what is wrong with topics.
func (l *Log) Alarms() (out []Alarm) {
	outage := l.Outage() != nil
	for _, t := range l.Topics() {
		b, _ := l.binding(log.Partition{Topic: t.ID})
		fault := l.unreadable(b, nil)
		for _, c := range l.scanner.of(t.ID) {
			in := l.scanner.state(c)
			unreadableErr := l.unreadable(b, in.err)
			if fault = cmp.Or(fault, unreadableErr); fault == nil && in.err != nil && !outage && time.Since(in.since) > answerTime {
				fault = errs.New(errs.Unavailable, "partition %d of topic %s cannot be read: %w", c.partition.Index, b.Name, in.err).WithHint("Check its brokers.")
			}
		}
		if fault == nil && !outage && !l.follows.Load() {
			fault = l.ranger.fault(t)
		}
		if fault != nil {
			out = append(out, Alarm{t, fault})
		}
		if text := l.Properties().Values[lossPrefix+t.ID.String()]; text != nil {
			hint := "Rows may be missing or out of date. Drop the relation and declare it again, or restart once with --brokers-accept-loss to keep it as it is."
			if t.ID == log.CatalogTopicID {
				hint = "Only this data directory has the whole database: no new one and no follower can start. Make a backup or a dump now."
			}
			out = append(out, Alarm{t, errs.New(errs.Corrupt, "%s", text).WithHint("%s", hint)})
		}
		if s := l.settingsOf(b.Name); s.cut != "" && (keptWhole(&t) || t.ID == log.CatalogTopicID) {
			out = append(out, Alarm{t, errs.New(errs.Invalid, "the cluster removes records of topic %s by time or size (%s), which must be kept", b.Name, s.cut).
				WithHint("Set retention.ms=-1 and retention.bytes=-1 on it.")})
		}
	}
	if name := l.commits.topic.Name; l.settingsOf(name).cut != "" {
		out = append(out, Alarm{Err: errs.New(errs.Invalid, "the cluster removes records of topic %s, which must be kept", name).WithHint("%s", keepHint(name))})
	}
	return out
}

// RaiseLoss stores a lasting alarm about a topic, unless it has one.
func (l *Log) RaiseLoss(ctx context.Context, topic log.TopicID, text string) error {
	return l.note(ctx, func(p *log.Properties) (*commit, error) { return lossNote(p, topic, text), nil })
}

func lossNote(p *log.Properties, topic log.TopicID, text string) *commit {
	name := lossPrefix + topic.String()
	if p.Values[name] != nil {
		return nil
	}
	return &commit{properties: map[string][]byte{name: []byte(text)}}
}
