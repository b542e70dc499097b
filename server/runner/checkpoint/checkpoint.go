package checkpoint

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file finds the checkpoints on disk, reads the views' saved state from them, links and removes them, and checks them for damage.
// writer.go creates them.

// Checkpoint is a complete checkpoint on disk. A nil Checkpoint means that there is none, and is allowed only where a method says so.
type Checkpoint struct {
	fs       vfs.FS
	dir      string
	manifest *manifest
	// files maps each *ivm.Program that was written to this checkpoint or read from it to its savedFile. The next checkpoint links that file
	// if the program's state is unchanged. It is a sync.Map, because one view may still read this checkpoint while others write the next.
	files sync.Map
}

// findFile returns the file of a program that was written to the checkpoint or read from it. c may be nil.
func (c *Checkpoint) findFile(p *ivm.Program) (_ savedFile, ok bool) {
	if c == nil {
		return savedFile{}, false
	}
	f, ok := c.files.Load(p)
	if !ok {
		return savedFile{}, false
	}
	return f.(savedFile), true
}

// FindNewest returns the newest complete checkpoint in the folder root, or nil if there is none.
func FindNewest(fs vfs.FS, root string) (newest *Checkpoint, _ error) {
	names, err := fs.List(root)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		dir := fs.PathJoin(root, name)
		m, err := readManifest(fs, dir)
		// A checkpoint with a damaged manifest is skipped. FindDamagedManifest reports it, and the views are computed again from their inputs.
		if err != nil && !errs.Is(err, errs.Corrupt) {
			return nil, err
		}
		if m != nil && (newest == nil || newest.Position().Less(m.position())) {
			newest = &Checkpoint{fs: fs, dir: dir, manifest: m}
		}
	}
	return newest, nil
}

// FindPosition returns the Position of the newest checkpoint in the folder root, or zero if there is none.
func FindPosition(fs vfs.FS, root string) (log.Position, error) {
	newest, err := FindNewest(fs, root)
	return newest.Position(), err
}

// Exists reports whether the folder root has a checkpoint.
func Exists(fs vfs.FS, root string) (bool, error) {
	newest, err := FindNewest(fs, root)
	return newest != nil, err
}

// Position returns the Position at which all circuits in the checkpoint were saved. It returns zero if c is nil.
func (c *Checkpoint) Position() log.Position {
	if c == nil {
		return log.Position{}
	}
	return c.manifest.position()
}

// Has reports whether the checkpoint has the state of a view, which means that the view was running at that time. It returns false if c is
// nil.
func (c *Checkpoint) Has(id delta.RelationID) bool {
	if c == nil {
		return false
	}
	_, ok := c.manifest.Files[circuitName(id)]
	return ok
}

// Definitions returns the definitions of relations that a view's saved circuit was compiled with, and that were already outdated when it was
// saved (Circuit.Definitions).
func (c *Checkpoint) Definitions(id delta.RelationID) []*catalog.Relation {
	return c.manifest.Definitions[circuitName(id)]
}

// Progress returns the encoded event times that were saved with a view, from which its state can be rebuilt without its file
// (Circuit.Progress).
func (c *Checkpoint) Progress(id delta.RelationID) []byte {
	return c.manifest.Progress[circuitName(id)]
}

// Time returns the log's time at the checkpoint's Position, as given to Writer.SetStreams.
func (c *Checkpoint) Time() time.Time { return time.UnixMicro(c.manifest.Time) }

// Streams returns the event times that the streams had reached, as given to Writer.SetStreams. Earlier releases saved none.
func (c *Checkpoint) Streams() ivm.Streams { return c.manifest.Streams }

// Read passes the saved state of a view to the function load, which must restore that state into the program given as "into". The next
// checkpoint reuses the file if the program has not changed since, that is, if its Circuit.StateVersion is still 0. Errors: Corrupt, and
// Conflict for a file that an earlier release has removed on purpose.
func (c *Checkpoint) Read(id delta.RelationID, into *ivm.Program, load func(State) error) error {
	name := circuitName(id)
	f := savedFile{path: c.fs.PathJoin(c.dir, name), sum: c.manifest.Files[name]}
	err := readSaved(c.fs, f.path, f.sum, func(s State) error {
		f.pieces = s.pieces
		return load(s)
	})
	if err == nil {
		c.files.Store(into, f)
	}
	if c.manifest.isLegacyRemoval(err) {
		return errs.New(errs.Conflict, "the view has stopped since the checkpoint")
	}
	return err
}

// Link creates a copy of the checkpoint in the folder root, by linking its files.
func (c *Checkpoint) Link(root string) error {
	dir := c.fs.PathJoin(root, c.manifest.folder())
	for name := range c.manifest.Files {
		path := c.fs.PathJoin(c.dir, name)
		// Earlier releases remove the file of a view that has stopped since the checkpoint.
		if _, err := c.fs.Stat(path); errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err := linkSaved(c.fs, path, dir); err != nil {
			return err
		}
	}
	return vfs.LinkInto(c.fs, dir, c.fs.PathJoin(c.dir, manifestName))
}

// RemoveOthers removes all entries of the folder that contains this checkpoint, except the checkpoint itself and the entry whose name is the
// parameter kept.
func (c *Checkpoint) RemoveOthers(kept string) error {
	root := c.fs.PathDir(c.dir)
	names, err := c.fs.List(root)
	for _, name := range names {
		if name != c.manifest.folder() && name != kept {
			err = errors.Join(err, removeCheckpoint(c.fs, c.fs.PathJoin(root, name)))
		}
	}
	return err
}

// removeCheckpoint removes a checkpoint's folder. It frees the files of large states (packs) gradually, because the log's syncs wait while
// the file system frees a large file.
func removeCheckpoint(fs vfs.FS, dir string) error {
	folders, _ := vfs.Matching(fs, dir, "*"+packsSuffix) // Errors are ignored here, because RemoveAll reports them again.
	for _, folder := range folders {
		packs, _ := vfs.Matching(fs, folder, "*")
		for _, pack := range packs {
			_ = vfs.Remove(fs, pack)
		}
	}
	return fs.RemoveAll(dir)
}

// FindDamagedManifest returns a Corrupt error if the manifest of a checkpoint in dir is damaged or missing, and otherwise nil. A starting
// server ignores such a checkpoint.
func FindDamagedManifest(fs vfs.FS, dir string) error {
	return inspectManifests(fs, dir, func(string, *manifest) error { return nil })
}

// FindDamage checks the manifests like FindDamagedManifest, and also verifies the checksums of every view's files.
func FindDamage(fs vfs.FS, dir string) error {
	// readSaved verifies the view's own file. The pieces of a large state are verified only as they are read, so discard reads them all.
	discard := func(s State) (err error) {
		if s.pieces.list != nil {
			_, err = io.Copy(io.Discard, s)
		}
		return err
	}
	return inspectManifests(fs, dir, func(folder string, m *manifest) error {
		for name, sum := range m.Files {
			if err := readSaved(fs, fs.PathJoin(folder, name), sum, discard); errs.Is(err, errs.Corrupt) && !m.isLegacyRemoval(err) {
				return err
			}
		}
		return nil
	})
}

// inspectManifests calls inspect with the manifest of each checkpoint in dir, and returns the first Corrupt error. A folder without a manifest
// counts as damage only if no folder has one, because a checkpoint loses its manifest while it is being removed.
func inspectManifests(fs vfs.FS, dir string, inspect func(folder string, m *manifest) error) error {
	folders, _ := vfs.Matching(fs, dir, folderPattern) // FindNewest reports the error if dir cannot be listed.
	incomplete := 0
	for _, folder := range folders {
		m, err := readManifest(fs, folder)
		switch {
		case m != nil:
			err = inspect(folder, m)
		// The folder has no manifest.
		case err == nil:
			incomplete++
		}
		if errs.Is(err, errs.Corrupt) {
			return err
		}
	}
	if incomplete > 0 && incomplete == len(folders) {
		return errs.New(errs.Corrupt, "checkpoint %s is missing", fs.PathJoin(folders[0], manifestName))
	}
	return nil
}
