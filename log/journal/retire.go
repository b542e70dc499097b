package journal

import (
	"path/filepath"
	"slices"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Retire makes the next write begin a new file, so that an erasure can remove the earlier files from the disk. They are removed as soon as no
// recovery needs them: they are neither recycled, which would leave their bytes, nor kept for members that lag. gone reports whether that has
// happened. Any goroutine may call both.
func (j *Journal) Retire() (gone func() (bool, error)) {
	j.retiring.Store(true)
	return func() (bool, error) {
		if j.retiring.Load() {
			return false, nil
		}
		last := j.opts.name(j.retired.Load())
		files, err := vfs.Matching(j.opts.FS, j.opts.Dir, "*"+filepath.Ext(last))
		return err == nil && !slices.ContainsFunc(files, func(path string) bool { return path <= last }), err
	}
}

// Retire is Journal.Retire.
func (l *Log) Retire() (gone func() (bool, error)) { return l.journal.Retire() }

// rollIfRetiring begins a new file if Retire has asked for one. It is called before each write.
func (j *Journal) rollIfRetiring() error {
	if !j.retiring.Load() || j.end.Offset == fileHeaderSize {
		return nil
	}
	j.retired.Store(j.lastFile)
	err := j.roll()
	j.retiring.Store(err != nil)
	return err
}
