package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// Branch builds a data directory from a snapshot of a running log, without a repository. Files that never change are hard links where
// the volume allows. Of o it uses FS, Data, Check and Finish. Errors: Exists (Data is not empty).
func Branch(ctx context.Context, o RestoreOptions, l log.Log, snapshot func(context.Context) (*Image, error)) (r *Result, err error) {
	o.FS, o.Target, o.Progress = vfs.OrDefault(o.FS), Target{Latest: true}, func(int64, int64) {}
	folder, err := o.newStaging()
	if err != nil {
		return nil, err
	}
	image, err := snapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, image.Close()) }()
	m := &Manifest{Snapshot: &image.Snapshot, format: manifestFormat}
	p := &plan{manifest: m, base: m, image: image, at: image.At.Position, moment: log.Stamp{After: image.At.Sequence, Time: image.Time}}
	p.history = l.History().Until(p.moment)
	r = &Result{Position: image.At, Time: image.Time, Snapshot: "branch", Protection: p.protection()}
	return r, folder.end(o.carryOut(ctx, p, r, folder))
}

// link installs the files of a snapshot that is on this machine.
func (w *installer) link(ctx context.Context, image *Image) error {
	lastSegment := map[string]string{}
	for _, e := range image.Files {
		if dir := filepath.Dir(e.Path); filepath.Ext(e.Path) == ".log" {
			lastSegment[dir] = max(lastSegment[dir], e.Path)
		}
	}
	for _, e := range image.Files {
		name, err := filepath.Rel(image.Dir, e.Path)
		if err != nil {
			return err
		}
		info, err := image.fs().Stat(e.Path)
		if err = errors.Join(err, ctx.Err(), w.makeDir(path.Dir(name))); err != nil {
			return err
		}
		// Whatever else there is may grow or be rewritten in place, and two servers must not write to one file.
		sealed, _ := path.Match(LogFolder+"/partitions/*/*.log", name)
		immutable := sealed && e.Path != lastSegment[filepath.Dir(e.Path)] || slices.Contains([]string{".sst", ".undo", ".parquet", ".keys", ".appends", ".deleted", ".pack"}, path.Ext(name))
		if immutable && info.Size() == e.Size && image.fs().Link(e.Path, filepath.Join(w.folder, name)) == nil {
			continue
		}
		if e.Derived {
			e.Size = min(e.Size, info.Size())
		}
		if err := w.write(name, func(f vfs.File) error { return copyExtent(f, image.fs(), e) }); err != nil {
			return err
		}
	}
	return nil
}

func copyExtent(to io.Writer, fs vfs.FS, e vfs.Extent) error {
	from, err := fs.Open(e.Path)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	n, err := io.CopyBuffer(struct{ io.Writer }{to}, io.LimitReader(from, e.Size), make([]byte, min(max(e.Size, 1), 1<<20)))
	if err == nil && n < e.Size {
		err = &os.PathError{Op: "read", Path: e.Path, Err: io.ErrUnexpectedEOF}
	}
	return err
}
