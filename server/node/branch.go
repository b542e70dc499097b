package node

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/node/datadir"
)

// Branch builds a copy of the database, with its own identity, in the directory data. The copy is paused: it runs no subscriptions,
// publications or archive. Branch copies the present state if target is nil, and otherwise restores target from the archive. Errors:
// Invalid, Unsupported, and those of backup.Restore.
func (n *Node) Branch(ctx context.Context, data string, target *backup.Target) (r *backup.Result, err error) {
	switch inside, _ := filepath.Rel(n.dir.Path, data); {
	case n.traits.ExternalLog:
		return nil, errs.New(errs.Unsupported, "a server with --brokers cannot be branched: its log is in the Kafka cluster").
			WithHint("Make a backup, and restore it with --paused.")
	case !filepath.IsAbs(data) || filepath.IsLocal(inside):
		return nil, errs.New(errs.Invalid, "a branch needs an absolute path outside the server's data directory, not %.200q", data)
	case target != nil && n.archive.store == nil:
		return nil, errs.New(errs.Invalid, "a branch of the past needs a server with --archive").WithHint("Or restore a backup with --paused.")
	}
	if err := n.catchUp(ctx); err != nil {
		return nil, err
	}
	o := backup.RestoreOptions{FS: n.dir.FS, Data: data, Rehearsal: true, Target: backup.Target{Latest: true}}
	if target == nil {
		r, err = backup.Branch(ctx, n.asBranch(datadir.ForServer(ctx, o)), n.Log, n.backupOptions(backup.CreateOptions{}).Snapshot)
	} else {
		o.Target = *target
		r, err = n.branchFromArchive(ctx, n.asBranch(datadir.ForServer(ctx, o)))
	}
	if err != nil {
		return nil, err
	}
	n.gate.NoteRequest(ctx, identity.ListenerName, "branch", r.Position.String()+" in "+data)
	return r, nil
}

func (n *Node) branchFromArchive(ctx context.Context, o backup.RestoreOptions) (_ *backup.Result, err error) {
	if a := n.archiver(); a != nil {
		if err := a.Upload(ctx); err != nil { // so that the last seconds can be a target too
			return nil, err
		}
	}
	if o.Store, err = backup.Unlock(ctx, n.archive.store, n.archive.key, false); err != nil {
		return nil, err
	}
	o.Timeline = backup.TimelineOf(n.Log)
	return backup.Restore(ctx, o)
}

// asBranch makes a restore give the copy a new cluster id and no signing key. So it can neither write into the original's repository nor sign for it.
func (n *Node) asBranch(o backup.RestoreOptions) backup.RestoreOptions {
	finish := o.Finish
	o.Finish = func(folder string, r *backup.Result) error {
		if err := n.dir.FS.Remove(filepath.Join(folder, datadir.SigningKey)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		r.ClusterID, r.Shard = datadir.NewClusterID(), n.dir.Meta.Shard
		return finish(folder, r)
	}
	return o
}
