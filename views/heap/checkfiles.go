package heap

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
)

// CheckFiles verifies the files in dir, which holds a closed store or a copy that Store.Link has made. It checks Pebble's manifest, and the
// checksums of each file for which wanted returns true. It ignores the unfinished sstables that a crash leaves behind, and changes no file.
// Errors: Corrupt.
func CheckFiles(ctx context.Context, fs vfs.FS, dir string, wanted func(path string) bool) (err error) {
	s := &Store{opts: Options{FS: fs, Dir: dir}}
	s.opts.defaults()
	o := s.pebbleOptions()
	o.ReadOnly = true
	o.DisableTableStats = true
	o.CacheSize = 1 << 20
	o.MemTableSize = 1 << 20
	// Impatient makes a write fail on a full disk, instead of waiting for space.
	db, err := lsm.Open(dir, lsm.Options{Pebble: o, Impatient: true})
	if errors.Is(err, pebble.ErrDBDoesNotExist) {
		return nil
	}
	if err != nil {
		return damagedFile(dir, err)
	}
	defer func() { err = errors.Join(err, wrap("close", db.Close())) }()
	levels, err := db.SSTables()
	checked := map[string]bool{} // Several virtual sstables may share one file, which is checked once.
	for _, level := range levels {
		for _, t := range level {
			if path := filepath.Join(dir, t.BackingSSTNum.String()+".sst"); err == nil && wanted(path) && !checked[path] {
				checked[path] = true
				err = CheckTable(ctx, fs, path)
			}
		}
	}
	s.db = db
	if err != nil {
		return err
	}
	// Large blocks of undo records are in files outside Pebble. Each such file is a sequence of frames, whose checksums readFrame verifies.
	extents, err := s.listUndoFiles()
	for id, extent := range extents {
		for offset := int64(0); offset < extent.Size && err == nil && wanted(s.undoPath(id)); {
			block, damage := s.readFrame(s.opts.FS, id, offset)
			offset += int64(frameHeader + len(block))
			err = errors.Join(damage, ctx.Err())
		}
	}
	return err
}

// CheckTable verifies the checksum of every block in one table file of a Store or an lsm.Map. Errors: Corrupt.
func CheckTable(ctx context.Context, fs vfs.FS, path string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	f, err := fs.Open(path)
	if err != nil {
		return damagedFile(path, err)
	}
	file, err := sstable.NewSimpleReadable(f)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defaults := &pebble.Options{}
	defaults.EnsureDefaults()
	o := defaults.MakeReaderOptions()
	o.Mergers = sstable.Mergers{lsm.SumMerger.Name: lsm.SumMerger}
	r, err := sstable.NewReader(ctx, file, o)
	if err != nil {
		return errors.Join(damagedFile(path, err), file.Close())
	}
	return errors.Join(damagedFile(path, r.ValidateBlockChecksums()), r.Close())
}

func damagedFile(path string, err error) error {
	if err == nil || vfs.Scarce(err) {
		return err
	}
	return errs.New(errs.Corrupt, "%s is damaged: %w", path, err)
}
