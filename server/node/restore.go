package node

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"time"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/sql"
)

// Restore builds a data directory that a server can be started on. Errors: those of backup.Restore.
func Restore(ctx context.Context, o backup.RestoreOptions) (*backup.Result, error) {
	return backup.Restore(ctx, forServer(ctx, o))
}

// forServer adds the checks and files that a server needs of a restore.
func forServer(ctx context.Context, o backup.RestoreOptions) backup.RestoreOptions {
	o.Check = func(l log.Log, r *backup.Result) error {
		if r.Omitted != nil {
			return checkOmitted(ctx, l, r.Omitted)
		}
		if r.Snapshot != "" {
			return nil
		}
		err := runner.CheckRebuild(ctx, l, r.Time)
		if !errors.Is(err, runner.ErrIncompleteLog) {
			return err
		}
		if !o.AllowIncomplete && (!o.Target.Latest || r.Detoured) { // the newest position lacks a snapshot only in the backups of earlier releases
			return errs.New(errs.NotFound, "cannot restore append %v, which is before the first whole snapshot: %w", r.Position, err).
				WithHint("Choose a time from the first backup on (`miracledb backup list`), or restore what is left with --allow-incomplete.")
		}
		r.Incomplete, r.Warnings = true, append(r.Warnings, err.Error())
		return nil
	}
	o.Finish = func(folder string, r *backup.Result) error {
		d, m := dataDir{fs: vfs.OrDefault(o.FS), path: folder}, meta{Format: FormatVersion, ClusterID: r.ClusterID, Shard: r.Shard, WithoutErasures: o.WithoutErasures}
		if !r.Shard.IsZero() {
			m.Format = shardedFormat
		}
		if d.has(metaName) {
			if err := d.readMeta(); err != nil {
				return err
			}
			m.Format = max(m.Format, d.meta.Format)
			m.Lost, m.Split = d.meta.Lost, d.meta.Split
			if o.Target.Latest && r.Omitted == nil {
				m.Restored = d.meta.origin
			}
			if !r.Shard.IsZero() {
				m.Source = snapshotSource{d.meta.origin, d.meta.Source.Ends}
			}
		}
		b, err := json.Marshal(m)
		if err != nil {
			return err
		}
		if r.Omitted != nil {
			err = dropOmittedUndo(d.fs, folder, r.Omitted)
		}
		for signal, set := range map[string]bool{pausedSignal: o.Paused, rebuildSignal: r.Incomplete} {
			if set {
				err = errors.Join(err, vfs.Replace(d.fs, d.dir(signal), nil))
			}
		}
		return errors.Join(err, vfs.Replace(d.fs, d.dir(metaName), append(b, '\n')))
	}
	return o
}

// reportLeftOutErasures records in the server's log and in the audit log that a restore has brought erased keys back.
func (n *Node) reportLeftOutErasures(context.Context) error {
	if len(n.dir.meta.WithoutErasures) == 0 {
		return nil
	}
	for _, at := range n.dir.meta.WithoutErasures {
		detail := "the restore has left out the erasure of " + at.UTC().Format(time.RFC3339Nano)
		n.slog.Warn(detail)
		n.auditStatement("erasure", "", "", detail)
	}
	n.dir.meta.WithoutErasures = nil
	return n.dir.writeMeta()
}

// unlessPaused returns run, or on a paused copy a function that only waits.
func (n *Node) unlessPaused(run func(context.Context) error) func(context.Context) error {
	if !n.dir.paused {
		return run
	}
	return func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	}
}

// Verify is backup.Verify whose sandbox starts the copy.
func Verify(ctx context.Context, s backup.Store, level backup.Level, progress func(done, total int64)) (backup.Report, error) {
	return backup.VerifyWith(ctx, backup.VerifyOptions{Store: s, Level: level, Progress: progress, Restore: Restore, Digest: sandboxDigests})
}

// sandboxDigests reads the relations of a restored directory.
func sandboxDigests(ctx context.Context, data string, now time.Time) (digests []backup.Digest, err error) {
	err = inSandbox(ctx, data, now, func(ctx context.Context, n *Node) (err error) {
		_, digests, err = n.digests(ctx, n.Log.End())
		return err
	})
	return digests, err
}

// Query calls fn with a session of the first role in a restored directory, which inSandbox opens. Keys that were erased after
// the restore's target are erased again first.
func Query(ctx context.Context, data string, now time.Time, database string, fn func(context.Context, sql.Session) error) error {
	return inSandbox(ctx, data, now, func(ctx context.Context, n *Node) error {
		if _, err := n.visible(ctx, n.Log.End()); err != nil {
			return err
		}
		close(n.recovered) // which admits sessions
		if err := n.repeatErasures(ctx); err != nil {
			return err
		}
		if _, err := n.visible(ctx, n.Log.End()); err != nil {
			return err
		}
		s, err := n.Database().Open(ctx, sql.Options{Database: database})
		if err != nil {
			return err
		}
		return errors.Join(fn(ctx, s), s.Close())
	})
}

// inSandbox recovers a data directory without listeners, subscriptions or publications, and calls fn. The clock stands at now, so
// nothing expires and no view moves.
func inSandbox(ctx context.Context, data string, now time.Time, fn func(context.Context, *Node) error) (err error) {
	n := newNode(Config{Data: data, Log: broker.Options{Clock: clock.NewManual(now)}}.withDefaults(), slog.New(slog.DiscardHandler))
	if n.dir, err = openDataDir(n.config.Host.FS, data); err != nil {
		return err
	}
	n.onClose(n.dir.close)
	return n.runSandbox(ctx, func(ctx context.Context) error {
		if err := n.Database().Start(ctx); err != nil {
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
	ground, follow := newGroup(context.WithoutCancel(ctx), cancel0(cancel)), newGroup(ctx, cancel0(cancel))
	defer ground.stop()
	defer follow.stop()
	ground.run("log", n.Log.Run)
	follow.run("column store", n.Columnar.Run)
	follow.run("mirrors of views", n.Mirrors.Run)
	follow.run("views", n.Runner.Run)
	follow.run("disk", n.awaitFatal)
	if err = fn(ctx); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return err
}
