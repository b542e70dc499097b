package backup

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"path"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// syncsAtOnce is how many files are synced while the next ones are written.
const syncsAtOnce = 16

// installer writes the files of a snapshot into a folder.
type installer struct {
	o        *RestoreOptions
	folder   string
	progress func(*Block)
	dirs     map[string]bool
	slots    chan struct{}
	syncs    sync.WaitGroup
	mu       struct {
		sync.Mutex
		err error
	}
}

// install writes the plan's files into a folder, durably.
func (o *RestoreOptions) install(ctx context.Context, p *plan, folder string, progress func(*Block)) (err error) {
	w := &installer{o: o, folder: folder, progress: progress, dirs: map[string]bool{}, slots: make(chan struct{}, syncsAtOnce)}
	if p.base != nil && p.base.format < manifestFormat {
		err = w.unpackTar(ctx, p.base.Snapshot.Blocks)
	}
	if p.image != nil {
		err = w.link(ctx, p.image)
	} else if err == nil {
		err = w.unpack(ctx, p.files, p.kept)
	}
	w.syncs.Wait()
	err = errors.Join(err, w.mu.err)
	for dir := range w.dirs {
		if err == nil {
			err = vfs.SyncDir(o.FS, o.FS.PathJoin(folder, dir))
		}
	}
	return err
}

// fetch is fetchAll with progress.
func (w *installer) fetch(ctx context.Context, blocks []Block) iter.Seq[contents] {
	return func(yield func(contents) bool) {
		for c := range fetchAll(ctx, w.o.Store, blocks) {
			w.progress(c.block)
			if !yield(c) {
				return
			}
		}
	}
}

func (w *installer) unpack(ctx context.Context, all []File, kept map[string]bool) error {
	var files []File
	for _, f := range all {
		if !kept[f.Name] {
			files = append(files, f)
			continue
		}
		if err := w.makeDir(path.Dir(f.Name)); err != nil {
			return err
		}
		for i := range f.Blocks {
			w.progress(&f.Blocks[i])
		}
	}
	next, stop := iter.Pull(w.fetch(ctx, (&Index{Files: files}).blocks()))
	defer stop()
	for i := range files {
		if err := w.write(files[i].Name, func(f vfs.File) error { return writeBlocks(f, files[i].Size, next) }); err != nil {
			return err
		}
	}
	return nil
}

// writeBlocks writes the next blocks up to size bytes. The disk writes each one while the following are unpacked.
func writeBlocks(f vfs.File, size int64, next func() (contents, bool)) error {
	for written := int64(0); written < size; {
		c, ok := next()
		if !ok {
			return io.ErrUnexpectedEOF
		}
		if c.err != nil {
			return c.err
		}
		if _, err := f.Write(c.raw); err != nil {
			return err
		}
		c.recycle()
		if written += c.block.Raw; written < size {
			if _, err := f.SyncTo(written); err != nil {
				return err
			}
		}
	}
	return nil
}

// makeDir creates a directory, and notes it and its parents for the sync at the end.
func (w *installer) makeDir(dir string) error {
	if w.dirs[dir] {
		return nil
	}
	if err := w.o.FS.MkdirAll(w.o.FS.PathJoin(w.folder, dir), 0o700); err != nil {
		return err
	}
	for ; !w.dirs[dir]; dir = path.Dir(dir) {
		w.dirs[dir] = true
	}
	return nil
}

// write creates a file, which fill writes.
func (w *installer) write(name string, fill func(vfs.File) error) error {
	if !fs.ValidPath(name) {
		return errs.New(errs.Corrupt, "the snapshot has a file %.200q, which is outside the data directory", name)
	}
	disk := w.o.FS
	if err := w.makeDir(path.Dir(name)); err != nil {
		return err
	}
	f, err := disk.Create(disk.PathJoin(w.folder, name), vfs.WriteCategory)
	if err != nil {
		return err
	}
	if err := fill(f); err != nil {
		return errors.Join(err, f.Close())
	}
	w.slots <- struct{}{}
	w.syncs.Go(func() {
		err := errors.Join(f.Sync(), f.Close())
		<-w.slots
		w.mu.Lock()
		defer w.mu.Unlock()
		w.mu.err = errors.Join(w.mu.err, err)
	})
	return nil
}
