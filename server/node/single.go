package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
)

// single is the mode of a node that has its log in its data directory, and no other members. The other modes with such a log build on it.
type single struct {
	*Node
	broker *broker.Broker
}

func newSingle(n *Node) *single {
	n.traits = traits{solitary: true, servesKafka: true}
	if n.config.Replicate != nil {
		n.traits = traits{servesKafka: true, failsOver: true, sharedTicks: true}
	}
	return &single{Node: n}
}

func (s *single) enter(context.Context) error { return nil }

func (s *single) openLog(context.Context) error {
	_, err := s.openBroker(nil)
	if err == nil && s.config.Replicate != nil {
		s.useReplica(s.config.Replicate(s.Log), raftAdvice)
	}
	return err
}

// openBroker opens the log in the data directory. cluster is nil outside a Raft cluster.
func (s *single) openBroker(cluster *broker.Cluster) (*broker.Broker, error) {
	if err := s.dir.follows(""); err != nil {
		return nil, err
	}
	options := s.config.Log
	options.Dir, options.Cluster, options.WatchClock = s.dir.dir(backup.LogFolder), cluster, true
	options.FS, options.Uptime = cmp.Or(options.FS, s.dir.fs), s.config.Host.Uptime
	options.Rows = func(ctx context.Context, t log.Topic) (log.Rows, bool) { return s.compaction.Rows(ctx, t) } // asked once the log runs
	options.HistoryStart = s.findHistoryStart
	options.AfterPause = s.markPause
	options.Keeps, options.Released = s.keeps, s.holdReleased
	options.BeforeRemoval = func(ctx context.Context, p log.Partition, below int64) error {
		return s.trees().BeforeRemoval(ctx, p, below)
	}
	if retention := s.config.TableLogRetention; retention > 0 {
		options.Cut, options.CutRoll = s.cutOf, retention/cutSteps
	}
	options.Uncompacted = func(topic string, partition int32, err error) {
		s.slog.Warn("a partition could not be compacted", "topic", topic, "partition", partition, "error", err)
	}
	options.Mended = func(topic string, partition int32, damage error) {
		s.slog.Warn("repaired damage on disk, from the records or from another member", "topic", topic, "partition", partition, "damage", damage)
	}
	l, err := broker.Open(options)
	if err != nil {
		return nil, err
	}
	s.useLog(l)
	l.Throttle(s.markingWaits(s.newThrottle()))
	s.files, s.broker = l, l
	return l, nil
}

// findHistoryStart is broker.Options.HistoryStart.
func (s *single) findHistoryStart() time.Time {
	if log.Recovering(s.recovered) != nil {
		return time.Time{}
	}
	return s.Runner.HistoryStart()
}

func (s *single) attach() error   { return nil }
func (s *single) run(_, _ *group) {}

func (s *single) beginTerm(ctx context.Context, _ *term) error {
	if log.Recovering(s.recovered) == nil {
		return nil
	}
	if err := s.endRebuild(ctx); err != nil {
		return err
	}
	close(s.recovered)
	return nil
}

func (s *single) runTerm(*term, *group) {}
func (s *single) finish() error         { return nil }

// alarms raises the alarm of a jump of the clock.
func (s *single) alarms(_ context.Context, _ httpapi.Viewer, raise raiseAlarm) {
	jump := s.broker.ClockJump()
	if jump.At.IsZero() {
		return
	}
	by, until := jump.By.Round(time.Minute), jump.At.Add(jump.By).UTC().Format(time.RFC3339)
	what := fmt.Sprintf("the clock has jumped ahead by %v", by)
	if jump.Rebooted {
		what += ", or the machine was off for that long"
	}
	raise("warning", what+": nothing expires by age until a whole retention has passed, or until "+until,
		"If the clock is right, do nothing. Otherwise correct it. Views and streams then keep the later time until the clock has reached it.")
}
