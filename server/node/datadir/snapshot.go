package datadir

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
)

// StoreFolders are the stores of a data directory.
var StoreFolders = []string{"tables", "views", "columnar", "circuits"}

const (
	// LinksFolder holds the snapshots that are being read. A start empties it.
	LinksFolder = "snapshots"
	// FeaturesFolder holds the key that signs the log's roots, and their trees.
	FeaturesFolder = "features"
	SigningKey     = FeaturesFolder + "/zk/key.pem"
)

// Snapshot is a list of files with lengths that ordinary crash recovery can open. They are hard links to the server's files, so the code
// that installs them must copy them. If the log is in a Kafka cluster, the snapshot has only the stores.
type Snapshot struct {
	backup.Image
	// Term and Index are the place of the log's last journal entry.
	Term, Index uint64

	// Linked describes the files of the log.
	Linked broker.Linked
}

// Snapshot links the stores, the features and then the log, so that nothing is ahead of the log.
func (d *Dir) Snapshot(ctx context.Context, l log.Log, c clock.Clock, linkStores func(context.Context, *Dir) (log.Position, error)) (_ *Snapshot, err error) {
	name := rand.Text()
	to := d.at(filepath.Join(d.Join(LinksFolder), name))
	s := &Snapshot{Image: backup.Image{FS: d.FS, Dir: to.Path, Standalone: []string{SigningKey}, Close: func() error { return d.FS.RemoveAll(to.Path) }}}
	s.Check = s.CheckFiles
	s.Directory = d.identity()
	s.Began = clock.OrSystem(c).Now()
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	// The log must keep what the linked stores have yet to apply, although the server's own stores move on.
	if err := l.Pin(log.TransientPrefix+name, log.Position{}); err != nil {
		return nil, err
	}
	defer l.Unpin(log.TransientPrefix + name)
	if s.From.Position, err = linkStores(ctx, to); err != nil {
		return nil, err
	}
	// The head of a Merkle tree is written after the files that it covers, which only grow. Their lengths are taken below, after the head
	// is linked, so they include all that it covers.
	if err := d.link(to, FeaturesFolder); err != nil {
		return nil, err
	}
	if d.Meta.Log != "" || d.Meta.Lost != nil { // so that a restored directory can follow that log again, and knows what it lacks
		if err := vfs.LinkInto(d.FS, to.Path, d.Join(MetaName)); err != nil {
			return nil, err
		}
		if err := to.recordEnds(l); err != nil {
			return nil, err
		}
	}
	if s.Files, err = vfs.Walk(d.FS, to.Path); err != nil {
		return nil, err
	}
	s.At.Position = l.End()
	if embedded, ok := l.(*broker.Broker); ok {
		linked, err := embedded.Link(ctx, to.Join(backup.LogFolder))
		if err != nil {
			return nil, err
		}
		s.Linked = linked
		s.Log, s.At.Position, s.Term, s.Index, s.Files = true, linked.At, linked.Term, linked.Index, append(s.Files, linked.Files...)
	}
	s.Time = clock.OrSystem(c).Now().UTC()
	return s, nil
}

// identityName is the file with the directory's identity. No snapshot includes it, so a directory that is built from one gets its own.
const identityName = "directory.id"

// identity returns backup.Image.Directory, which the first snapshot chooses.
func (d *Dir) identity() string {
	if stored, err := vfs.ReadFile(d.FS, d.Join(identityName)); err == nil {
		return string(stored)
	}
	id := rand.Text()
	_ = vfs.Replace(d.FS, d.Join(identityName), []byte(id)) // A full disk must not fail the snapshot. The next backup then reads every file.
	return id
}

// LinkStores links the stores of a stopped server as they are, also after a crash. Their Positions are unknown, so it returns zero.
func (d *Dir) LinkStores(_ context.Context, to *Dir) (log.Position, error) {
	return log.Position{}, d.link(to, StoreFolders...)
}

// link links the files of folders, but for locks and files that are being replaced.
func (d *Dir) link(to *Dir, folders ...string) error {
	for _, folder := range folders {
		files, err := vfs.Walk(d.FS, d.Join(folder))
		if err != nil {
			return err
		}
		for _, f := range files {
			dir, name := filepath.Split(strings.TrimPrefix(f.Path, d.Path))
			if name == "LOCK" || strings.HasSuffix(name, ".new") {
				continue
			}
			if err := vfs.LinkInto(d.FS, to.Join(dir), f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}
