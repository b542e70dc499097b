package node

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/broker"
	"github.com/miracledb/miracledb/server/runner/maintain"
)

// storeFolders are the stores of a data directory.
var storeFolders = []string{"tables", "views", "columnar", "circuits"}

const (
	// linksFolder holds the snapshots that are being read. A start empties it.
	linksFolder = "snapshots"
	// featuresFolder holds the key that signs the log's roots, and their trees.
	featuresFolder = "features"
	signingKey     = featuresFolder + "/zk/key.pem"
)

// Snapshot is a list of files with lengths that ordinary crash recovery can open. They are hard links to the server's files: the code that
// installs them must copy them. Over a Kafka cluster there are none of the log.
type Snapshot struct {
	backup.Image
	// Term and Index are the place of the log's last journal entry.
	Term, Index uint64

	linked broker.Linked
}

// Snapshot takes a snapshot of the running node. The caller closes it.
func (n *Node) Snapshot(ctx context.Context) (*Snapshot, error) {
	c, err := n.coverage(ctx)
	if err != nil {
		return nil, err
	}
	s, err := n.dir.snapshot(ctx, n.Log, n.config.Log.Clock, func(ctx context.Context, to *dataDir) (log.Position, error) {
		return n.Runner.Link(ctx, maintain.Folders{Tables: to.dir("tables"), Views: to.dir("views"), Columnar: to.dir("columnar"), Circuits: to.dir("circuits")})
	})
	if err != nil {
		return nil, err
	}
	if err := n.markCovered(s, c); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.Check = func(ctx context.Context, copied func(path string) bool) error {
		err := s.checkFiles(ctx, copied)
		if errs.Is(err, errs.Corrupt) && len(n.files.Damages()) == 0 {
			_ = n.files.Verify(ctx) // damage raises an alarm only when the log itself has read it
		}
		return err
	}
	return s, nil
}

// snapshot links the stores, the features and then the log, so that nothing is ahead of the log.
func (d *dataDir) snapshot(ctx context.Context, l log.Log, c clock.Clock, linkStores func(context.Context, *dataDir) (log.Position, error)) (_ *Snapshot, err error) {
	name := rand.Text()
	to := d.at(filepath.Join(d.dir(linksFolder), name))
	s := &Snapshot{Image: backup.Image{FS: d.fs, Dir: to.path, Standalone: []string{signingKey}, Close: func() error { return d.fs.RemoveAll(to.path) }}}
	s.Check = s.checkFiles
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
	// A tree's head is written after the files that it counts, and those only grow. Their lengths are taken below, after the head's link.
	if err := d.link(to, featuresFolder); err != nil {
		return nil, err
	}
	if d.meta.Log != "" || d.meta.Lost != nil { // so that a restored directory can follow that log again, and knows what it lacks
		if err := vfs.LinkInto(d.fs, to.path, d.dir(metaName)); err != nil {
			return nil, err
		}
		if err := to.recordEnds(l); err != nil {
			return nil, err
		}
	}
	if s.Files, err = vfs.Walk(d.fs, to.path); err != nil {
		return nil, err
	}
	s.At.Position = l.End()
	if embedded, ok := l.(*broker.Broker); ok {
		linked, err := embedded.Link(ctx, to.dir(backup.LogFolder))
		if err != nil {
			return nil, err
		}
		s.linked = linked
		s.Log, s.At.Position, s.Term, s.Index, s.Files = true, linked.At, linked.Term, linked.Index, append(s.Files, linked.Files...)
	}
	s.Time = clock.OrSystem(c).Now().UTC()
	return s, nil
}

// linkStores links the stores of a stopped server as they are, also after a crash. Where the lowest one stands is not known.
func (d *dataDir) linkStores(_ context.Context, to *dataDir) (log.Position, error) {
	return log.Position{}, d.link(to, storeFolders...)
}

// link links the files of folders, but for locks and files that are being replaced.
func (d *dataDir) link(to *dataDir, folders ...string) error {
	for _, folder := range folders {
		files, err := vfs.Walk(d.fs, d.dir(folder))
		if err != nil {
			return err
		}
		for _, f := range files {
			dir, name := filepath.Split(strings.TrimPrefix(f.Path, d.path))
			if name == "LOCK" || strings.HasSuffix(name, ".new") {
				continue
			}
			if err := vfs.LinkInto(d.fs, to.dir(dir), f.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}
