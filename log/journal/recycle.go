package journal

import (
	"cmp"
	"fmt"

	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
)

// After a checkpoint, recovery no longer needs the older journal files, and Release turns them into spares. The next new file is a renamed
// spare, whose blocks are already allocated, so its syncs write no metadata. A file whose number is at most Journal.retired has erased data,
// and is removed instead of recycled.

// releasedFiles holds the files that no recovery needs any more, oldest first.
type releasedFiles struct {
	iolock.Mutex
	first  uint64 // the oldest file that recovery needs
	spares []uint64
}

// recycle opens a file under the given name: a renamed spare, or else a new file. After an error nothing has changed.
func (j *Journal) recycle(name string) (vfs.File, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	from := name
	if len(j.mu.spares) > 0 && j.mu.spares[0] > j.retired.Load() {
		from = j.opts.name(j.mu.spares[0])
	}
	file, err := j.opts.FS.OpenReadWrite(from, vfs.WriteCategory)
	if err != nil {
		return nil, fmt.Errorf("journal: create: %w", err)
	}
	if from == name {
		return file, nil
	}
	if err := j.opts.FS.Rename(from, name); err != nil {
		file.Close()
		return nil, fmt.Errorf("journal: recycle: %w", err)
	}
	j.mu.spares = j.mu.spares[1:]
	return file, nil
}

// Release says that recovery will start at p or later. Up to Options.Spares of the files before p are kept for recycling. Each returned
// function removes one of the others, and may take long. Release may be called while another goroutine writes.
func (j *Journal) Release(p Place) (remove []func() error) {
	return j.release(p.File, cmp.Or(j.opts.Spares, defaultSpares))
}

// release turns the files before first into spares, and returns the functions that remove all but the newest spares of them.
func (j *Journal) release(first uint64, spares int) (remove []func() error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for ; j.mu.first < first; j.mu.first++ {
		j.mu.spares = append(j.mu.spares, j.mu.first)
	}
	n := max(0, len(j.mu.spares)-spares)
	for n < len(j.mu.spares) && j.mu.spares[n] <= j.retired.Load() {
		n++
	}
	for _, number := range j.mu.spares[:n] {
		remove = append(remove, func() error {
			if err := vfs.Remove(j.opts.FS, j.opts.name(number)); err != nil {
				return fmt.Errorf("journal: remove: %w", err)
			}
			return nil
		})
	}
	j.mu.spares = j.mu.spares[n:]
	return remove
}

// reclaim takes up to n of the spares that directly precede the needed files back into use, and returns the oldest file in use.
func (j *Journal) reclaim(n uint64) uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	for ; n > 0 && len(j.mu.spares) > 0 && j.mu.spares[len(j.mu.spares)-1] == j.mu.first-1; n-- {
		j.mu.first, j.mu.spares = j.mu.first-1, j.mu.spares[:len(j.mu.spares)-1]
	}
	return j.mu.first
}

// Trim removes all but the newest n of the files that are kept for recycling. Its result is like that of Release, and it too may be called
// while another goroutine writes.
func (j *Journal) Trim(n int) (remove []func() error) { return j.release(0, n) }

// Size is what the files take on the disk. It may be called while another goroutine writes.
func (j *Journal) Size() (size limit.Bytes) {
	names, _ := j.opts.FS.List(j.opts.Dir) // the next Write reports a directory that cannot be used
	for _, name := range names {
		if info, err := j.opts.FS.Stat(j.opts.FS.PathJoin(j.opts.Dir, name)); err == nil {
			size += limit.Bytes(info.Size())
		}
	}
	return size
}

// Roll leaves the current file before it is full, so that the next Release can free it. Errors are those of Write.
func (j *Journal) Roll() error {
	if j.failed != nil || j.closed || j.end.Offset == fileHeaderSize {
		return j.failed
	}
	return j.roll()
}
