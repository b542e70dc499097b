package single

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/miracledb/miracledb/backup"
	httpapi "github.com/miracledb/miracledb/connectors/http"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/replica"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql/dist"
)

// Options are what a node gives to the mode.
type Options struct {
	mode.Env
	// Log has the sizes of the log and the node's hooks. The mode adds the directory.
	Log broker.Options
	// Throttle is the first hook of every produced append.
	Throttle log.AdmissionHook
	// Replicate decides the roles of the node. Only tests set it.
	Replicate func(mode.Log) log.Replicated
}

// Mode is the mode of a node that has its log in its data directory, and no other members. The other modes with such a log build on it.
type Mode struct {
	o      Options
	broker *broker.Broker
}

// New returns the mode, and opens nothing.
func New(o Options) *Mode { return &Mode{o: o} }

func (s *Mode) Traits() mode.Traits {
	if s.o.Replicate != nil {
		return mode.Traits{ServesKafka: true, FailsOver: true, SharedTicks: true}
	}
	return mode.Traits{Solitary: true, ServesKafka: true}
}

func (s *Mode) Enter(context.Context) error { return nil }

func (s *Mode) OpenLog(context.Context) (mode.Parts, error) {
	l, parts, err := s.OpenBroker(nil)
	if err == nil && s.o.Replicate != nil {
		parts.Replica = replica.New(s.o.Replication, replica.Source{Log: s.o.Replicate(l), Advice: replica.RaftAdvice})
	}
	return parts, err
}

// OpenBroker opens the log in the data directory. cluster is nil outside a Raft cluster.
func (s *Mode) OpenBroker(cluster *broker.Cluster) (*broker.Broker, mode.Parts, error) {
	const ownLog = "" // no Kafka cluster
	if err := s.o.Dir.Follows(ownLog); err != nil {
		return nil, mode.Parts{}, err
	}
	options := s.o.Log
	options.Dir, options.Cluster, options.WatchClock = s.o.Dir.Join(backup.LogFolder), cluster, true
	options.FS = cmp.Or(options.FS, s.o.Dir.FS)
	options.Uncompacted = func(topic string, partition int32, err error) {
		s.o.Logger.Warn("a partition could not be compacted", "topic", topic, "partition", partition, "error", err)
	}
	options.Repaired = func(topic string, partition int32, damage error) {
		s.o.Logger.Warn("repaired damage on disk, from the records or from another member", "topic", topic, "partition", partition, "damage", damage)
	}
	l, err := broker.Open(options)
	if err != nil {
		return nil, mode.Parts{}, err
	}
	s.o.OnClose(l.Close)
	l.Throttle(s.o.Throttle)
	parts := mode.NewParts(l, s.o.Dir)
	parts.Files, s.broker = l, l
	return l, parts, nil
}

func (s *Mode) Attach() (*dist.Cluster, error) { return nil, nil }
func (s *Mode) Run(_, _ *tasks.Group)          {}

func (s *Mode) BeginTerm(ctx context.Context, _ *mode.Term) error {
	if log.Recovering(s.o.Recovered) == nil { // An earlier term has ended the recovery.
		return nil
	}
	if err := s.o.Dir.EndRebuild(ctx, s.o.Runner.Checkpoint); err != nil {
		return err
	}
	s.o.EndRecovery()
	return nil
}

func (s *Mode) RunTerm(*mode.Term, *tasks.Group) {}
func (s *Mode) Finish() error                    { return nil }
func (s *Mode) AfterFailure(err error) error     { return err }

// Alarms raises the alarm of a jump of the clock.
func (s *Mode) Alarms(_ context.Context, _ httpapi.Viewer, raise mode.RaiseAlarm) {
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
