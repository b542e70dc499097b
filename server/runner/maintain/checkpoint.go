package maintain

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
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
	if _, err := writeSummed(fs, path+".new", func(w io.Writer) error { return json.NewEncoder(w).Encode(m) }); err != nil {
		return err
	}
	if err := fs.Rename(path+".new", path); err != nil {
		return err
	}
	return errors.Join(vfs.SyncDir(fs, dir), vfs.SyncDir(fs, fs.PathDir(dir)))
}

// retainFrom pins the log at the checkpoint Position p, and lets the heaps discard the undo records that neither a
// replay from p nor any reader needs.
func (mt *maintainer) retainFrom(p log.Position) {
	floor := mt.history(p)
	_ = mt.o.Log.Pin("views", p)
	mt.o.Tables.SetUndoFloor(floor)
	mt.o.Views.SetUndoFloor(floor)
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
		f, err := fs.Open(fs.PathJoin(path, manifestName))
		if err != nil {
			continue // not finished, or not a checkpoint
		}
		m := &manifest{}
		err = json.NewDecoder(bufio.NewReader(f)).Decode(m)
		if err = errors.Join(err, f.Close()); err != nil || m.Version != manifestVersion {
			continue // the manifest is unusable, so the circuits are computed from their inputs
		}
		if best == nil || best.position().Less(m.position()) {
			best, where = m, path
		}
	}
	return best, where, nil
}

var errNotAdmitted = errors.New("the checkpoint does not fit into memory")

// restore loads the circuits from the checkpoint in dir. A circuit whose file is missing, damaged or written for
// another plan stays empty, and is computed from its inputs later.
func (mt *maintainer) restore(m *manifest, dir string) error {
	for _, v := range mt.views {
		if v.broken != nil {
			continue
		}
		name := circuitName(v.rel.ID)
		sum, ok := m.Files[name]
		if !ok || mt.streams.isIncomplete(v.rel.ID) {
			continue
		}
		read := func() error {
			return readSaved(mt.o.FS, mt.o.FS.PathJoin(dir, name), sum, func(s savedState) error {
				if !mt.admit(v, limit.Bytes(s.size)) {
					return errNotAdmitted
				}
				return v.load(s)
			})
		}
		err := read()
		for _, earlier := range findCandidates(m.Definitions[name], v.rel.ID) {
			if errs.Is(err, errs.Conflict) && mt.openWith(v, earlier) == nil {
				err = read()
			}
		}
		if errs.Is(err, errs.Conflict) && (v.rel.Final || mt.catalog.Outlived(v.rel) != nil) && v.openReleased() == nil {
			err = read()
		}
		switch {
		case err == nil:
			v.synced = true
		case errors.Is(err, errNotAdmitted), mt.stopIfPanicked(v, err):
		case errs.Is(err, errs.Conflict), errs.Is(err, errs.Corrupt):
			mt.open(v, v.rel)
		default:
			return err
		}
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
