package maintain

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// A checkpoint is a folder with one file for each circuit, and a manifest. The manifest is written last and renamed
// into place, so a folder without a manifest is an unfinished checkpoint and is ignored.
const (
	manifestName    = "manifest.json"
	manifestVersion = 1
)

type manifest struct {
	Version  int               `json:"version"`
	Epoch    uint32            `json:"epoch"`
	Sequence uint64            `json:"sequence"`
	Files    map[string]uint64 `json:"files"` // name → xxh3 of the contents
	// Definitions maps the name of a circuit's file to the outdated definitions that the circuit was compiled with: see
	// definitions.go.
	Definitions map[string][]*catalog.Relation `json:"definitions,omitempty"`
}

func (m *manifest) position() log.Position { return log.Position{Epoch: m.Epoch, Sequence: m.Sequence} }

// folder returns the name of the checkpoint's folder.
func (m *manifest) folder() string { return fmt.Sprintf("%d-%d", m.Epoch, m.Sequence) }

// write completes the checkpoint in dir.
func (m *manifest) write(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, manifestName)
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	_, err = writeSummed(fs, path+".new", func(w io.Writer) error {
		_, err := fmt.Fprintf(w, "%s\n%s", text, sumLine(text))
		return err
	})
	if err != nil {
		return err
	}
	if err := fs.Rename(path+".new", path); err != nil {
		return err
	}
	return errors.Join(vfs.SyncDir(fs, dir), vfs.SyncDir(fs, fs.PathDir(dir)))
}

// sumLine returns the second line of a manifest, given the first.
func sumLine(text []byte) string { return fmt.Sprintf("%016x\n", xxh3.Hash(text)) }

// readManifest returns the manifest of a folder, or nil if the folder is no complete checkpoint. Damage is a Corrupt error.
func readManifest(fs vfs.FS, dir string) (*manifest, error) {
	path := fs.PathJoin(dir, manifestName)
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	all, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	m := &manifest{}
	text, sum, _ := bytes.Cut(all, []byte("\n"))
	if len(sum) > 0 && string(sum) != sumLine(text) { // released versions wrote no checksum
		return nil, errs.New(errs.Corrupt, "checkpoint %s: its checksum does not match", path)
	}
	if err := json.Unmarshal(text, m); err != nil {
		return nil, errs.New(errs.Corrupt, "checkpoint %s: %w", path, err)
	}
	if m.Version != manifestVersion || m.folder() != fs.PathBase(dir) {
		return nil, errs.New(errs.Corrupt, "checkpoint %s: it has version %d and position %v", path, m.Version, m.position())
	}
	return m, nil
}

func (o *options) removeOthers(keep string) error {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return err
	}
	for _, n := range names {
		if n != keep && n != tick.ScratchName {
			err = errors.Join(err, removeCheckpoint(o.FS, o.FS.PathJoin(o.Dir, n)))
		}
	}
	return err
}

// removeCheckpoint removes a folder. Its packs go a piece at a time, because the log's syncs wait while the file system frees a large file.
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

// findNewestManifest returns the manifest and the folder of the newest complete checkpoint, or nil if there is none.
func findNewestManifest(fs vfs.FS, dir string) (*manifest, string, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, "", err
	}
	var best *manifest
	var where string
	for _, n := range names {
		path := fs.PathJoin(dir, n)
		m, err := readManifest(fs, path)
		if err != nil && !errs.Is(err, errs.Corrupt) { // CheckpointDamage reports that, and the circuits are computed from their inputs
			return nil, "", err
		}
		if m != nil && (best == nil || best.position().Less(m.position())) {
			best, where = m, path
		}
	}
	return best, where, nil
}

var errNotAdmitted = errors.New("the checkpoint does not fit into memory")

// restore loads the circuits from the checkpoint in dir. A circuit whose file is missing, damaged or written for
// another plan stays empty, and is computed from its inputs later.
func (c *source) restore(m *manifest, dir string) error {
	c.checkpoints.files = map[*ivm.Program]savedFile{}
	for _, k := range *c.o.scheduler.tasks.Load() {
		name := circuitName(k.id)
		sum, ok := m.Files[name]
		if !ok || k.v.broken != nil || k.streams.isIncomplete(k.id) {
			continue
		}
		// The circuit would take changes that never reached the stored rows.
		lost, err := c.o.Views.WasLost(k.id, m.position())
		if err != nil {
			return err
		}
		if lost {
			continue
		}
		f := savedFile{path: c.o.FS.PathJoin(dir, name), sum: sum}
		if err := k.restore(&f, m.Definitions[name]); err != nil {
			return err
		}
		if k.v.isRunning() {
			k.v.program.MoveTo(m.position()) // the file may be that of an earlier checkpoint
			c.checkpoints.files[k.v.program] = f
		}
		k.noteMemory()
	}
	return nil
}

// restore loads the view's circuit from a file, and completes f. definitions are those of the manifest.
func (k *task) restore(f *savedFile, definitions []*catalog.Relation) error {
	v := k.v
	read := func() error {
		return readSaved(k.o.FS, f.path, f.sum, func(s savedState) error {
			if !k.admit(limit.Bytes(s.size)) {
				return errNotAdmitted
			}
			f.pieces = s.pieces
			return v.load(s)
		})
	}
	k.o.routes.remove(v.program)
	err := read()
	for _, earlier := range findCandidates(definitions, v.rel.ID) {
		if errs.Is(err, errs.Conflict) && k.openWith(earlier) == nil {
			err = read()
		}
	}
	if errs.Is(err, errs.Conflict) && (v.rel.Final || k.catalog.Outlived(v.rel) != nil) && v.openReleased() == nil {
		err = read()
	}
	switch {
	case err == nil:
		v.synced = true
	case errors.Is(err, errNotAdmitted), k.stopIfPanicked(err):
	case errs.Is(err, errs.Conflict), errs.Is(err, errs.Corrupt):
		k.open(v.rel)
	default:
		return err
	}
	if v.broken == nil {
		k.o.routes.add(v.program)
	}
	return nil
}

// writeSummed writes and syncs a file, and returns the xxh3 checksum of its contents.
func writeSummed(fs vfs.FS, path string, write func(io.Writer) error) (uint64, error) {
	f, err := fs.Create(path, "checkpoint")
	if err != nil {
		return 0, err
	}
	h := xxh3.New()
	w := bufio.NewWriter(io.MultiWriter(h, f))
	err = write(w)
	if err = errors.Join(err, w.Flush()); err == nil {
		err = f.Sync()
	}
	return h.Sum64(), errors.Join(err, f.Close())
}

// readSummed verifies that a file has the checksum sum, and then passes its contents to read. A mismatch is a Corrupt
// error. The checksum is verified in a pass of its own, because read might accept damaged bytes as valid state.
func readSummed(fs vfs.FS, path string, sum uint64, read func(io.Reader) error) error {
	for pass := range 2 {
		f, err := fs.Open(path)
		if err != nil {
			return errs.New(errs.Corrupt, "checkpoint: %w", err)
		}
		r := bufio.NewReaderSize(f, 1<<20)
		if pass == 0 {
			h := xxh3.New()
			if _, err = io.Copy(h, r); err == nil && h.Sum64() != sum {
				err = errs.New(errs.Corrupt, "checkpoint %s: its checksum does not match", path)
			}
		} else {
			err = read(r)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
