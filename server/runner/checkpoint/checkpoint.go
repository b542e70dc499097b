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

// Checkpoint is a complete checkpoint on disk. A nil Checkpoint means that there is none, and is allowed only where a method says so.
type Checkpoint struct {
	fs       vfs.FS
	dir      string
	manifest *manifest
	// files maps each *ivm.Program that was written to the checkpoint or read from it to its savedFile, which the next checkpoint reuses.
	// One view may still read the checkpoint while others write the next.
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
		if err != nil && !errs.Is(err, errs.Corrupt) { // FindDamagedManifest reports that, and the circuits are computed from their inputs.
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

// Position returns the Position of all circuits in the checkpoint. It is zero for nil.
func (c *Checkpoint) Position() log.Position {
	if c == nil {
		return log.Position{}
	}
	return c.manifest.position()
}

// Has reports whether a view was running when the checkpoint was written. It is false for nil.
func (c *Checkpoint) Has(id delta.RelationID) bool {
	if c == nil {
		return false
	}
	_, ok := c.manifest.Files[circuitName(id)]
	return ok
}

// Definitions returns the Circuit.Definitions that were saved with a view.
func (c *Checkpoint) Definitions(id delta.RelationID) []*catalog.Relation {
	return c.manifest.Definitions[circuitName(id)]
}

// Progress returns the Circuit.Progress that was saved with a view.
func (c *Checkpoint) Progress(id delta.RelationID) []byte {
	return c.manifest.Progress[circuitName(id)]
}

// Time returns the log's time at the checkpoint's Position, as given to Writer.SetStreams.
func (c *Checkpoint) Time() time.Time { return time.UnixMicro(c.manifest.Time) }

// Streams returns the event times that the streams had reached, as given to Writer.SetStreams. Earlier releases saved none.
func (c *Checkpoint) Streams() ivm.Streams { return c.manifest.Streams }

// Read passes the saved state of a view to load, which must restore it into the program into. The next checkpoint reuses the file if that
// program's Circuit.StateVersion is still 0. Errors: Corrupt, and Conflict for a file that an earlier release has removed on purpose.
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

// Link links the checkpoint's files into another folder of checkpoints.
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

// RemoveOthers removes everything else in the folder of checkpoints, except for the entry with the name kept.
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
	folders, _ := vfs.Matching(fs, dir, "*"+packsSuffix) // RemoveAll meets each error again
	for _, folder := range folders {
		packs, _ := vfs.Matching(fs, folder, "*")
		for _, pack := range packs {
			_ = vfs.Remove(fs, pack)
		}
	}
	return fs.RemoveAll(dir)
}

// FindDamagedManifest returns a Corrupt error if a manifest of the checkpoints in dir is damaged or missing, or else nil. A start ignores
// such a checkpoint.
func FindDamagedManifest(fs vfs.FS, dir string) error {
	return inspectManifests(fs, dir, func(string, *manifest) error { return nil })
}

// FindDamage is FindDamagedManifest that also reads the files of all circuits.
func FindDamage(fs vfs.FS, dir string) error {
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

// inspectManifests calls inspect with the manifest of each checkpoint in dir, and returns the first damage.
func inspectManifests(fs vfs.FS, dir string, inspect func(folder string, m *manifest) error) error {
	folders, _ := vfs.Matching(fs, dir, folderPattern) // FindNewest reports what cannot be listed
	incomplete := 0
	for _, folder := range folders {
		m, err := readManifest(fs, folder)
		switch {
		case m != nil:
			err = inspect(folder, m)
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
