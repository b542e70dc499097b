package maintain

import (
	"errors"
	"io"
	stdfs "io/fs"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// HasCheckpoint reports whether dir has a checkpoint.
func HasCheckpoint(fs vfs.FS, dir string) (bool, error) {
	m, _, err := findNewestManifest(fs, dir)
	return m != nil, err
}

// CheckpointAt returns the Position of the newest checkpoint in dir, or zero if there is none.
func CheckpointAt(fs vfs.FS, dir string) (log.Position, error) {
	m, _, err := findNewestManifest(fs, dir)
	if m == nil {
		return log.Position{}, err
	}
	return m.position(), nil
}

// CheckpointDamage reads the checkpoints in dir, and returns a Corrupt error for the first damaged file, or nil if
// there is none. Open and Restore report no such error: they ignore a damaged file.
func CheckpointDamage(fs vfs.FS, dir string) error {
	folders, _ := fs.List(dir) // Open reports what cannot be listed
	for _, folder := range folders {
		m, err := readManifest(fs, fs.PathJoin(dir, folder))
		if errs.Is(err, errs.Corrupt) {
			return err
		}
		if m == nil {
			continue
		}
		for name, sum := range m.Files {
			err := readSaved(fs, fs.PathJoin(dir, folder, name), sum, func(s savedState) (err error) {
				if s.pieces.list != nil {
					_, err = io.Copy(io.Discard, s)
				}
				return err
			})
			if errs.Is(err, errs.Corrupt) && !errors.Is(err, stdfs.ErrNotExist) { // a view that stops removes its file
				return err
			}
		}
	}
	return nil
}
