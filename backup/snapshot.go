package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// Snapshot describes the files of a backup that a server can start from. They are listed in the Index.
type Snapshot struct {
	// At is the end of the snapshot's log. No store is ahead of it, and it is the earliest target for this snapshot.
	At Position `json:"at"`
	// From is the Position of the lowest store.
	From Position `json:"from,omitzero"`
	// Time is when the snapshot was complete.
	Time time.Time `json:"time,omitzero"`
	// Log says that the files include the log. Otherwise a restore builds it from the blocks of appends.
	Log bool `json:"log,omitempty"`
	// Blocks are the pieces of a tar archive of the stores, in manifest format 2 only.
	Blocks []Block `json:"blocks,omitempty"`
}

// blocks are those of the tar archive; a backup without one has none.
func (s *Snapshot) blocks() []Block {
	if s == nil {
		return nil
	}
	return s.Blocks
}

// Image is a snapshot on the local disk.
type Image struct {
	Snapshot
	// FS has the files; nil: the operating system's.
	FS vfs.FS
	// Dir is the directory that stands for the data directory. Files are below it, and do not change until Close.
	Dir   string
	Files []vfs.Extent
	// Directory identifies the data directory. Members of a cluster give equal names to different files at the same moment, so the size, inode
	// and time of a file identify it only within one directory. If it is empty, the next backup reads every file.
	Directory string
	// Began is a time before any of the files was linked.
	Began time.Time
	// Standalone names files: see File.
	Standalone []string
	// Covered may be nil. CoveredPaths are the files that hold it.
	Covered      *Covered
	CoveredPaths []string
	// Check verifies the checksums of the files for which copied returns true. It may be nil. Errors: Corrupt.
	Check func(ctx context.Context, copied func(path string) bool) error
	Close func() error
}

func (image *Image) fs() vfs.FS { return vfs.OrDefault(image.FS) }

// errDamagedSource is inside the error of a backup whose server has a damaged file.
var errDamagedSource = errors.New("the data directory is damaged, so no snapshot was made")

// check refuses an image if a file that the backup would read is damaged. The other files keep the blocks that were checked before.
func (image *Image) check(ctx context.Context, before map[string]*File) error {
	if image.Check == nil {
		return nil
	}
	copied := map[string]bool{}
	for _, e := range image.Files {
		f, err := image.describe(e)
		if err != nil {
			return err
		}
		copied[e.Path] = !f.unchangedSince(before[f.Name])
	}
	err := image.Check(ctx, func(path string) bool { return copied[path] })
	if errs.Is(err, errs.Corrupt) {
		text := strings.ReplaceAll(err.Error(), image.Dir+string(filepath.Separator), "") // the links are gone when the user reads this
		return errs.New(errs.Corrupt, "%w: %s", errDamagedSource, text).
			WithHint("The repository's earlier backups and archive are unaffected. Restore from them, or run `miracledb check`.")
	}
	return err
}

// coarsestFileTime is the longest interval in which a file system gives all changes the same time.
const coarsestFileTime = 2 * time.Second

// describe returns the entry of a file, without its blocks.
func (image *Image) describe(e vfs.Extent) (f File, err error) {
	if f.Name, err = filepath.Rel(image.Dir, e.Path); err != nil {
		return f, err
	}
	info, err := image.fs().Stat(e.Path)
	if err != nil {
		return f, err
	}
	f.Size, f.Modified = e.Size, info.ModTime().UTC()
	if e.Derived {
		f.Size = min(f.Size, info.Size())
	}
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		f.Inode = stat.Ino
	}
	if image.Began.Sub(f.Modified) > coarsestFileTime {
		f.Directory = image.Directory
	}
	f.Standalone = slices.Contains(image.Standalone, f.Name)
	_, f.Covered = slices.BinarySearch(image.CoveredPaths, e.Path)
	return f, nil
}

func (f *File) unchangedSince(before *File) bool {
	if before == nil || before.Directory == "" {
		return false
	}
	return before.Directory == f.Directory && before.Size == f.Size && before.Inode == f.Inode && before.Modified.Equal(f.Modified)
}

// copySnapshot takes the snapshot and uploads it. It returns where the backup ends.
func (o *CreateOptions) copySnapshot(ctx context.Context, m *Manifest, x *Index, from *origin) (end log.Position, err error) {
	if o.Snapshot == nil {
		end, x.History = o.Log.End(), o.Log.History()
		return end, nil
	}
	image, err := o.Snapshot(ctx)
	if err != nil {
		return end, err
	}
	defer func() { err = errors.Join(err, image.Close()) }()
	m.Snapshot, end = &image.Snapshot, image.At.Position
	if o.Set != "" {
		if m.Common, end, err = o.Join(ctx, o.Set, end); err != nil {
			return end, err
		}
	}
	if o.Digest != nil {
		if end, x.Digests, err = o.Digest(ctx, end); err != nil {
			return end, err
		}
	}
	x.History = o.Log.History()
	if !image.Log {
		x.History.Moves = append(slices.Clone(x.History.Moves), starts(o.Log, log.Stamp{After: end.Sequence, Time: m.Covered})...)
	}
	slices.Sort(image.CoveredPaths)
	if err := image.check(ctx, from.files); err != nil {
		return end, err
	}
	up := o.newUploads(ctx, from)
	defer up.stop()
	x.Covered = image.Covered
	report := o.fileProgress(image.Files)
	for _, e := range image.Files {
		f, err := image.describe(e)
		if err == nil {
			err = o.copyFile(up, image.fs(), e, &f, from.files[f.Name], report)
		}
		if err != nil {
			return end, up.failure(err)
		}
		x.Files = append(x.Files, f)
	}
	blocks, err := up.wait(m)
	for i := range x.Files {
		f := &x.Files[i]
		n := copy(f.Blocks, blocks)
		blocks = blocks[n:]
	}
	return end, err
}

// fileProgress returns a function that counts bytes of the files as done.
func (o *CreateOptions) fileProgress(files []vfs.Extent) func(bytes int64) {
	var done, total int64
	for _, e := range files {
		total += e.Size
	}
	return func(bytes int64) {
		done += bytes
		if o.FileProgress != nil {
			o.FileProgress(done, total)
		}
	}
}

// starts records the starts of a log that does not record their moves.
func starts(l log.Log, at log.Stamp) (moves []log.StartMove) {
	for _, t := range l.Topics() {
		for i := range t.Partitions {
			p := log.Partition{Topic: t.ID, Index: i}
			if b, err := l.Bounds(p); err == nil && b.Start > 0 {
				moves = append(moves, log.StartMove{Stamp: at, Partition: p, Start: b.Start})
			}
		}
	}
	return moves
}

// copyFile hands the blocks of a file to up, and leaves room for them in f. A file that has not changed since the last snapshot is
// not read; of one that has, the blocks that are equal are not packed again.
func (o *CreateOptions) copyFile(up *uploads, fs vfs.FS, e vfs.Extent, f, before *File, report func(bytes int64)) error {
	if f.unchangedSince(before) {
		for _, b := range before.Blocks {
			up.reuse(b)
		}
		f.Blocks = make([]Block, len(before.Blocks))
		report(f.Size)
		return nil
	}
	file, err := fs.Open(e.Path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	if before == nil {
		before = &File{}
	}
	for left := f.Size; left > 0; f.Blocks = append(f.Blocks, Block{}) {
		raw := make([]byte, min(left, int64(o.blockSize)))
		if _, err := io.ReadFull(file, raw); err != nil {
			return &os.PathError{Op: "read", Path: e.Path, Err: err}
		}
		left -= int64(len(raw))
		report(int64(len(raw)))
		if i := len(f.Blocks); i < len(before.Blocks) && before.Blocks[i].Raw == int64(len(raw)) && before.Blocks[i].XXH3 == hexXXH3(raw) {
			up.reuse(before.Blocks[i])
		} else if err := up.add(Block{}, raw); err != nil {
			return err
		}
	}
	return nil
}
