package datadir

import (
	"bufio"
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log/commits"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// CheckFiles verifies the stored checksums of the files for which copied is true. It skips the indexes of segments and keys, which a
// server rebuilds when they are damaged.
func (s *Snapshot) CheckFiles(ctx context.Context, copied func(path string) bool) error {
	in := func(folder string) string { return filepath.Join(s.Dir, folder) }
	err := errors.Join(columnar.CheckFiles(ctx, s.FS, in("columnar"), copied), checkpoint.FindDamage(s.FS, in("circuits")))
	if err == nil { // Of the columnar copies of views only the manifest is checked, because a server survives damage in their other files.
		err = columnar.CheckFiles(ctx, s.FS, in("columnar/views"), func(string) bool { return false })
	}
	for _, folder := range []string{"tables", "views"} {
		if _, missing := s.FS.Stat(in(folder)); err == nil && missing == nil {
			err = heap.CheckFiles(ctx, s.FS, in(folder), copied)
		}
	}
	for _, f := range s.Files {
		name, _ := filepath.Rel(s.Dir, f.Path)
		matches := func(pattern string) bool { ok, _ := filepath.Match(pattern, name); return ok }
		switch {
		case err != nil || ctx.Err() != nil || !copied(f.Path):
		case matches(backup.LogFolder + "/partitions/*/*.log"):
			err = checkBatches(s.FS, f)
		case matches(backup.LogFolder + "/*/*.commits"):
			err = commits.CheckFile(s.FS, f.Path, f.Size)
		case matches("circuits/*/*.circuit.store/*.sst"):
			err = heap.CheckTable(ctx, s.FS, f.Path)
		}
	}
	return errors.Join(err, ctx.Err())
}

// CheckAll is CheckFiles for every file.
func (s *Snapshot) CheckAll(ctx context.Context) error {
	return s.CheckFiles(ctx, func(string) bool { return true })
}

// checkBatches verifies the CRC of every record batch in a segment.
func checkBatches(fs vfs.FS, segment vfs.Extent) error {
	f, err := fs.Open(segment.Path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	in := bufio.NewReaderSize(f, int(min(segment.Size, 1<<20))+record.HeaderSize)
	var batch []byte
	for at := int64(0); at < segment.Size; at += int64(len(batch)) {
		header, err := in.Peek(record.HeaderSize)
		if err == nil {
			size := int(min(max(record.Size(header), record.HeaderSize), segment.Size-at))
			batch = slices.Grow(batch[:0], size)[:size]
			_, err = io.ReadFull(in, batch)
		}
		if err == nil {
			_, _, err = record.Parse(batch)
		}
		if err != nil {
			return errs.New(errs.Corrupt, "%s is damaged at byte %d: %w", segment.Path, at, err)
		}
	}
	return nil
}
