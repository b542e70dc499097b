package node

import (
	"context"
	"errors"
	"path/filepath"
	"runtime/debug"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/node/datadir"
)

// Backup makes a backup of the running node. Errors: those of backup.Create.
func (n *Node) Backup(ctx context.Context, o backup.CreateOptions) (*backup.Manifest, error) {
	if err := n.catchUp(ctx); err != nil { // a backup must have every record that was acknowledged before it began
		return nil, err
	}
	n.backups.running.Add(1)
	defer n.backups.running.Add(-1)
	m, err := backup.Create(ctx, n.backupOptions(o))
	if err != nil {
		return nil, err
	}
	n.backups.released.Delete(o.Store.URL())
	if err := n.parts.Files.Checkpoint(ctx); err != nil {
		n.slog.Warn("the backup succeeded, but a crash now would lose its hold on the log", "error", err)
	}
	return m, nil
}

// backupOptions returns o with the fields that describe the running node.
func (n *Node) backupOptions(o backup.CreateOptions) backup.CreateOptions {
	o.Log, o.ClusterID, o.Tool, o.Paused, o.Digest = n.Log, n.parts.DatabaseID(), n.toolVersion(), n.dir.IsRehearsal(), n.computeDigests
	o.Shard, o.Join = n.config.Shard, n.parts.JoinBackupSet
	if o.Clock == nil {
		o.Clock = n.config.Log.Clock
	}
	o.Snapshot = func(ctx context.Context) (*backup.Image, error) {
		s, err := n.Snapshot(ctx)
		if err != nil {
			return nil, err
		}
		return &s.Image, nil
	}
	return o
}

// toolVersion returns the program's name and the release that --version prints, if the node was given it.
func (n *Node) toolVersion() string {
	if n.config.Version == "" {
		return buildVersion()
	}
	return "miracledb " + n.config.Version
}

// buildVersion returns the program's name and version, for a backup's manifest.
func buildVersion() string {
	if b, ok := debug.ReadBuildInfo(); ok && b.Main.Version != "" {
		return "miracledb " + b.Main.Version
	}
	return "miracledb"
}

// BackupStopped makes a backup of the data directory of a stopped server. Errors: NotFound (the directory has no server's data),
// Unavailable (a server uses it), and those of backup.Create.
func BackupStopped(ctx context.Context, data string, o backup.CreateOptions) (m *backup.Manifest, err error) {
	err = withStopped(ctx, data, func(l *broker.Broker, d *datadir.Dir) error {
		o.Log, o.ClusterID, o.Tool, o.Paused, o.Digest = l, d.Meta.ClusterID, buildVersion(), d.IsRehearsal(), storedDigests(d, l)
		o.Shard = d.Meta.Shard
		o.Snapshot = func(ctx context.Context) (*backup.Image, error) {
			s, err := d.Snapshot(ctx, l, o.Clock, d.LinkStores)
			if err != nil {
				return nil, err
			}
			return &s.Image, nil
		}
		m, err = backup.Create(ctx, o)
		return err
	})
	return m, err
}

// WithStoppedHolds calls f with the holds of a stopped server, by which backup repositories keep records in its log. Errors: those of
// BackupStopped and of f.
func WithStoppedHolds(ctx context.Context, data string, f func(log.Holder) error) error {
	return withStopped(ctx, data, func(l *broker.Broker, _ *datadir.Dir) error { return f(l) })
}

// ChangeUsersStopped calls f with the users of a stopped server. Errors: those of BackupStopped and of f.
func ChangeUsersStopped(ctx context.Context, data string, f func(*access.Store) error) error {
	return withStopped(ctx, data, func(l *broker.Broker, _ *datadir.Dir) error { return f(access.NewStore(l)) })
}

// openStopped opens the data directory of a stopped server, which must contain the log.
func openStopped(data string) (*datadir.Dir, error) {
	if _, err := vfs.Default.Stat(filepath.Join(data, backup.LogFolder)); err != nil {
		hint := "Name the server's data directory with --data."
		if _, err := vfs.Default.Stat(filepath.Join(data, datadir.StoreFolders[0])); err == nil {
			hint = "The log of a server with --brokers is in its Kafka cluster: start the server, and name it with --server."
		}
		return nil, errs.New(errs.NotFound, "there is no log in %s: %w", data, err).WithHint("%s", hint)
	}
	d := datadir.At(vfs.Default, data)
	return d, d.Open()
}

// withStopped calls f with the log of a stopped server.
func withStopped(ctx context.Context, data string, f func(*broker.Broker, *datadir.Dir) error) (err error) {
	d, err := openStopped(data)
	if errors.Is(err, datadir.ErrInUse) {
		return errs.New(errs.Unavailable, "%w %s", datadir.ErrInUse, data).
			WithHint("Stop it, or leave out --data to send the command to the running server.")
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	// Without the catalog any topic may belong to a stream, so every topic is kept.
	l, err := broker.Open(broker.Options{Dir: d.Join(backup.LogFolder), Keeps: func(log.TopicID) bool { return true }})
	if errors.Is(err, broker.ErrMember) {
		return errs.New(errs.Invalid, "%s belongs to a member of a cluster, and cannot be opened on its own", data).
			WithHint("Send the command to a running member. If there is none, copy the directory, run `miracledb cluster reset` on the copy, and use that.")
	}
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error, 1)
	go func() { done <- l.Run(running) }() // the running log keeps what the backup pins
	defer func() {
		stop()
		err = errors.Join(err, <-done, l.Close())
	}()
	return f(l, d)
}
