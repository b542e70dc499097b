package node

import (
	"context"
	"errors"
	"maps"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/external"
)

// rehearse lets a directory that was not the last writer's catch up as a follower, before it fences that writer. So a start that is refused
// leaves the other server running, and one that succeeds interrupts writes only briefly.
func (n *Node) rehearse(ctx context.Context) (err error) {
	if len(n.config.Brokers) == 0 || n.config.Follow || n.config.sharded() || n.acceptsLoss() {
		return nil
	}
	c := n.config
	c.Follow = true
	f := newNode(c, n.slog)
	f.dir, f.listeners, f.tls, f.rehearses = n.dir, n.listeners, n.tls, true
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.openCluster(ctx); errors.Is(err, external.ErrNoDatabase) {
		return nil
	} else if err != nil {
		return err
	}
	last, empty := f.external.LastWriter(), f.Log.End().IsZero()
	if err := f.Log.Close(); err != nil || empty || last == n.dir.meta.Writer && !n.dir.meta.Rebuilding && n.dir.has("tables") {
		return err
	}
	n.dir.meta.Rebuilding = true
	if err := n.dir.writeMeta(); err != nil {
		return err
	}
	if err := f.openStores(ctx); err != nil {
		return err
	}
	if err := f.openSQL(); err != nil {
		return err
	}
	defer f.answerWhileOpening(ctx, errs.New(errs.Unavailable, "the server is recovering").WithHint("It answers queries once it has read the log."))()
	return f.catchUpAndJudge(ctx)
}

// catchUpAndJudge applies what the writer has ordered, without serving clients. The lacks stay, for the start that also sees the producers' backlog.
func (n *Node) catchUpAndJudge(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	base := context.WithoutCancel(ctx)
	ground, follow := newGroup(base, cancel0(cancel)), newGroup(base, cancel0(cancel))
	ground.run("log", n.Log.Run)
	follow.run("column store", n.Columnar.Run)
	follow.run("views", n.Runner.Run)
	follow.run("stores", n.awaitFatal)
	err := n.Runner.WaitApplied(ctx, n.Log.End())
	n.lacks.Lock()
	lacking := maps.Clone(n.dir.meta.Lacks)
	n.lacks.Unlock()
	if err == nil && len(lacking) > 0 {
		err = n.Log.(*external.Follower).ConfirmCommits(ctx) // a topic may be missing because it was dropped just now
	}
	if err == nil {
		err = n.Runner.WaitApplied(ctx, n.Log.End())
	}
	if err == nil {
		err = n.judgeLacks(ctx, lacking, true)
	}
	if err == nil {
		_, err = n.visible(ctx, n.Log.End()) // so that the views get a checkpoint too
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	follow.stop()
	err = errors.Join(err, n.Runner.Close())
	ground.stop()
	return err
}
