package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/runner"
)

// backup makes a backup of the running node.
func (n *Node) backup(ctx context.Context, o backup.CreateOptions) (*backup.Manifest, error) {
	o.Log, o.ClusterID, o.Tool, o.Stores = n.Log, n.dir.meta.ClusterID, tool(), n.linkedStores
	return backup.Create(ctx, o)
}

// storeFolders are the stores of a data directory, which a backup's snapshot holds.
var storeFolders = []string{"tables", "views", "columnar", "circuits"}

// linksFolder holds links to the stores' files while backups read them. A start empties it.
const linksFolder = "snapshots"

// linkedStores is the backup.Stores of a running node.
func (n *Node) linkedStores(ctx context.Context, save func(fs.FS, []string) error) (err error) {
	to := dataDir{path: filepath.Join(n.dir.dir(linksFolder), rand.Text())}
	defer func() { err = errors.Join(err, os.RemoveAll(to.path)) }()
	linked, err := n.Runner.Link(ctx, runner.Folders{Tables: to.dir("tables"), Views: to.dir("views"), Columnar: to.dir("columnar"), Circuits: to.dir("circuits")})
	if err != nil || !linked {
		return err
	}
	return save(os.DirFS(to.path), storeFolders)
}

// tool is this program, as a backup's manifest names it.
func tool() string {
	if b, ok := debug.ReadBuildInfo(); ok && b.Main.Version != "" {
		return "miracledb " + b.Main.Version
	}
	return "miracledb"
}

// BackupStopped makes a backup of the data directory of a server that does not run. Errors: NotFound (there is no
// server's data), Unavailable (a server uses it), and those of backup.Create.
func BackupStopped(ctx context.Context, data string, o backup.CreateOptions) (m *backup.Manifest, err error) {
	err = withStopped(ctx, data, func(l *broker.Broker, d *dataDir) error {
		o.Log, o.ClusterID, o.Tool = l, d.meta.ClusterID, tool()
		o.Stores = func(_ context.Context, save func(fs.FS, []string) error) error {
			if replayable, err := runner.Replayable(vfs.Default, d.dir("circuits"), l); replayable || err != nil {
				return err
			}
			return save(os.DirFS(d.path), storeFolders)
		}
		m, err = backup.Create(ctx, o)
		return err
	})
	return m, err
}

// ChangeUsersStopped changes the users of a server that does not run. Errors: see BackupStopped, and f's.
func ChangeUsersStopped(ctx context.Context, data string, f func(*access.Store) error) error {
	return withStopped(ctx, data, func(l *broker.Broker, _ *dataDir) error { return f(access.NewStore(l)) })
}

// withStopped runs f on the log of a server that does not run.
func withStopped(ctx context.Context, data string, f func(*broker.Broker, *dataDir) error) (err error) {
	if _, err := os.Stat(filepath.Join(data, backup.LogFolder)); err != nil {
		return errs.New(errs.NotFound, "there is no log in %s: %w", data, err).WithHint("Name the server's data directory with --data.")
	}
	d, err := openDataDir(data)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.close()) }()
	l, err := broker.Open(broker.Options{Dir: d.dir(backup.LogFolder)})
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan error, 1)
	go func() { done <- l.Run(running) }() // keeps what the backup pins
	defer func() {
		stop()
		err = errors.Join(err, <-done, l.Close())
	}()
	return f(l, d)
}

// Restore builds a data directory that a server can be started on. Errors: those of backup.Restore.
func Restore(ctx context.Context, o backup.RestoreOptions) (*backup.Result, error) {
	o.Finish = func(folder string, r *backup.Result) error {
		b, err := json.Marshal(meta{Format: FormatVersion, ClusterID: r.ClusterID})
		if err != nil {
			return err
		}
		d := dataDir{path: folder}
		return d.write(d.dir(metaName), append(b, '\n'))
	}
	return backup.Restore(ctx, o)
}
