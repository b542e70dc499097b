package overkafka

import (
	"context"
	"errors"
	"maps"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/node/mode"
)

// kafkaWriter is the mode of the one server that writes a database in a Kafka cluster.
type kafkaWriter struct {
	*overKafka
	newTrial func() Trial
}

// Trial is a temporary node on the writer's data directory, which serves no clients. Enter runs it as a follower, to find out whether the
// stores can catch up before the server takes the log over.
type Trial struct {
	// Follower is its mode, from NewFollower.
	Follower mode.Mode
	// Open opens the log and the stores, also after Close.
	Open func(context.Context) error
	// Run calls fn while the stores follow the log, and then saves them.
	Run func(ctx context.Context, fn func(context.Context) error) error
	// Close releases whatever is open, except the directory.
	Close func() error
}

// NewWriter returns the mode of the only writer, and opens nothing.
func NewWriter(o Options, newTrial func() Trial) mode.Mode {
	w := &kafkaWriter{newOverKafka(o, mode.Traits{ExternalLog: true}), newTrial}
	w.writesAlone = true
	return w
}

func (w *kafkaWriter) OpenLog(ctx context.Context) (mode.Parts, error) {
	err := w.openCluster(ctx, func(ctx context.Context, o external.Options) (mode.Log, *external.Log, error) {
		l, err := external.Open(ctx, o)
		return l, l, err
	})
	if err != nil {
		return mode.Parts{}, err
	}
	if w.Dir.Meta.Writer != w.external.LastWriter() {
		w.Dir.Meta.Writer = w.external.LastWriter()
		err = w.Dir.WriteMeta()
	}
	return w.parts(), err
}

// Enter lets a directory that was not the last writer's catch up as a follower, before it fences that writer. So a start that is refused
// leaves the other server running, and a start that succeeds interrupts writes only briefly.
func (w *kafkaWriter) Enter(ctx context.Context) (err error) {
	if w.AcceptsLoss() {
		return nil
	}
	trial := w.newTrial()
	f := trial.Follower.(*kafkaFollower)
	f.writesAlone = true
	defer func() { err = errors.Join(err, trial.Close()) }()
	if _, err := f.OpenLog(ctx); errors.Is(err, external.ErrNoDatabase) {
		return nil
	} else if err != nil {
		return err
	}
	last, empty := f.external.LastWriter(), f.Log.End().IsZero()
	if err := trial.Close(); err != nil || empty {
		return err
	}
	wasLastWriter := last == w.Dir.Meta.Writer
	if wasLastWriter && !w.Dir.Meta.Rebuilding && w.Dir.Has("tables") {
		return nil
	}
	w.Dir.Meta.Rebuilding = true
	if err := w.Dir.WriteMeta(); err != nil {
		return err
	}
	if err := trial.Open(ctx); err != nil {
		return err
	}
	defer f.AnswerWhileOpening(ctx, errs.New(errs.Unavailable, "the server is recovering").WithHint("It answers queries once it has read the log."))()
	return trial.Run(ctx, f.catchUpAndJudge)
}

// kafkaFollower is the mode of a read replica of a database in a Kafka cluster.
type kafkaFollower struct{ *overKafka }

// NewFollower returns the mode of a read replica, and opens nothing.
func NewFollower(o Options) mode.Mode {
	return &kafkaFollower{newOverKafka(o, mode.Traits{ExternalLog: true, FailsOver: true})}
}

func (f *kafkaFollower) Enter(context.Context) error { return nil }

func (f *kafkaFollower) OpenLog(ctx context.Context) (mode.Parts, error) {
	var l *external.Follower
	err := f.openCluster(ctx, func(ctx context.Context, o external.Options) (_ mode.Log, _ *external.Log, err error) {
		if l, err = external.OpenFollower(ctx, o); err != nil {
			return nil, nil, err
		}
		return l, l.Log, nil
	})
	if err != nil {
		return mode.Parts{}, err
	}
	f.followWriter(l, l.ConfirmCommits, kafkaAdvice("the server that runs without --follow"))
	return f.parts(), nil
}

// catchUpAndJudge applies the log to its end, and fails if the cluster has removed records that the stores need. It leaves the list of
// missed records (Meta.Lacks) in place: the real start judges it again, when it has also read what producers have written meanwhile.
func (f *kafkaFollower) catchUpAndJudge(ctx context.Context) error {
	err := f.Runner.WaitApplied(ctx, f.Log.End())
	f.lacks.Lock()
	lacking := maps.Clone(f.Dir.Meta.Lacks)
	f.lacks.Unlock()
	if err == nil && len(lacking) > 0 {
		err = f.replica.ConfirmCommits(ctx) // a topic may be missing because it was dropped just now
	}
	if err == nil {
		err = f.Runner.WaitApplied(ctx, f.Log.End())
	}
	if err == nil {
		err = f.judgeLacks(ctx, lacking, true)
	}
	if err == nil {
		_, err = f.AwaitVersion(ctx, f.Log, f.Log.End()) // so that the views get a checkpoint too
	}
	return err
}
