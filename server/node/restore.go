package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/tasks"
	"github.com/miracledb/miracledb/sql"
)

// Restore builds a data directory that a server can be started on. Errors: those of backup.Restore.
func Restore(ctx context.Context, o backup.RestoreOptions) (*backup.Result, error) {
	return backup.Restore(ctx, datadir.ForServer(ctx, o))
}

// reportLeftOutErasures records in the server's log and in the audit log that a restore has brought erased keys back.
func (n *Node) reportLeftOutErasures(context.Context) error {
	if len(n.dir.Meta.WithoutErasures) == 0 {
		return nil
	}
	for _, at := range n.dir.Meta.WithoutErasures {
		detail := "the restore has left out the erasure of " + at.UTC().Format(time.RFC3339Nano)
		n.slog.Warn(detail)
		n.auditStatement("erasure", "", "", detail)
	}
	n.dir.Meta.WithoutErasures = nil
	return n.dir.WriteMeta()
}

// unlessPaused returns run, unless the node is a paused copy: a restored database that must not affect the outside world. It then returns a
// function that only waits.
func (n *Node) unlessPaused(run func(context.Context) error) func(context.Context) error {
	if !n.dir.Paused {
		return run
	}
	return func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	}
}

// Verify is backup.Verify with a node without listeners (see inSandbox) that opens the restored copy, to compute the row count and hash of
// each relation.
func Verify(ctx context.Context, s backup.Store, level backup.Level, progress func(done, total int64)) (backup.Report, error) {
	return backup.VerifyWith(ctx, backup.VerifyOptions{Store: s, Level: level, Progress: progress, Restore: Restore, Digest: sandboxDigests})
}

// sandboxDigests returns the digests of the relations in a restored directory.
func sandboxDigests(ctx context.Context, data string, now time.Time) (digests []backup.Digest, err error) {
	err = inSandbox(ctx, data, now, func(ctx context.Context, n *Node) (err error) {
		_, digests, err = n.computeDigests(ctx, n.Log.End())
		return err
	})
	return digests, err
}

// Query calls fn with a session of the first role in a restored directory, which inSandbox opens. Keys that were erased after
// the restore's target are erased again first.
func Query(ctx context.Context, data string, now time.Time, database string, fn func(context.Context, sql.Session) error) error {
	return inSandbox(ctx, data, now, func(ctx context.Context, n *Node) error {
		if _, err := n.awaitVisible(ctx, n.Log.End()); err != nil {
			return err
		}
		close(n.recovered) // this admits sessions
		if err := n.repeatErasures(ctx); err != nil {
			return err
		}
		if _, err := n.awaitVisible(ctx, n.Log.End()); err != nil {
			return err
		}
		s, err := n.Database().Open(ctx, sql.Options{Database: database})
		if err != nil {
			return err
		}
		return errors.Join(fn(ctx, s), s.Close())
	})
}

// inSandbox recovers a data directory without listeners, subscriptions or publications, and calls fn. The clock is fixed at now, so nothing
// expires and time changes no view.
func inSandbox(ctx context.Context, data string, now time.Time, fn func(context.Context, *Node) error) (err error) {
	c := Config{Data: data, Log: broker.Options{Clock: clock.NewManual(now)}}.withDefaults()
	n := newNode(c, slog.New(slog.DiscardHandler), datadir.At(c.Host.FS, data))
	if err := n.dir.Open(); err != nil {
		return err
	}
	n.onClose(n.dir.Close)
	return n.runSandbox(ctx, func(ctx context.Context) error {
		if err := n.Database().Start(ctx); err != nil {
			return err
		}
		if err := n.Runner.AwaitStart(ctx); err != nil {
			return err
		}
		return fn(ctx, n)
	})
}

// runSandbox opens the stores, calls fn while they follow the log, and closes the node.
func (n *Node) runSandbox(ctx context.Context, fn func(context.Context) error) (err error) {
	n.sandbox = true
	defer func() { err = errors.Join(err, n.Close()) }()
	if err := n.openStores(ctx); err != nil {
		return err
	}
	if err := n.openSQL(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	logTasks, storeTasks := tasks.NewGroup(context.WithoutCancel(ctx), cancel), tasks.NewGroup(ctx, cancel)
	defer logTasks.Stop()
	defer storeTasks.Stop()
	logTasks.Run("log", n.Log.Run)
	storeTasks.Run("column store", n.Columnar.Run)
	storeTasks.Run("mirrors of views", n.Mirrors.Run)
	storeTasks.Run("views", n.Runner.Run)
	storeTasks.Run("disk", n.awaitFatal)
	if err = fn(ctx); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}
