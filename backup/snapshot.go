package backup

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"path"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// Snapshot is the files of the stores beside the log. A backup carries them when the log has lost records that views stand on.
type Snapshot struct {
	// At is an append that no store is ahead of. The backup cannot be restored to an earlier one.
	At Position `json:"at"`
	// Blocks are the pieces of a tar archive, whose names are relative to the data directory.
	Blocks []Block `json:"blocks"`
}

// blocks are the snapshot's blocks; a backup without a snapshot has none.
func (s *Snapshot) blocks() []Block {
	if s == nil {
		return nil
	}
	return s.Blocks
}

// Stores calls save with folders that hold the stores as a start could open them, if a replay of the log cannot rebuild the
// stores. The files must not change until save returns.
type Stores func(ctx context.Context, save func(data fs.FS, folders []string) error) error

// copyStores uploads the snapshot of a backup that does not go on from another one. From then on the backup's pin keeps the log whole.
func (o *CreateOptions) copyStores(ctx context.Context, m *Manifest) error {
	if o.Stores == nil || m.Previous != "" {
		return nil
	}
	return o.Stores(ctx, func(data fs.FS, folders []string) error {
		at := Position{o.Log.End()}
		up := newUploads(ctx, o.Store)
		defer up.stop()
		out := &blockWriter{size: o.blockSize, full: func(raw []byte) error { return up.add(Block{First: at, Last: at}, raw) }}
		archive := tar.NewWriter(out)
		for _, folder := range folders {
			if err := addFolder(archive, data, folder); err != nil {
				return up.failure(err)
			}
		}
		if err := errors.Join(archive.Close(), out.full(out.raw)); err != nil {
			return up.failure(err)
		}
		blocks, err := up.wait()
		m.Snapshot = &Snapshot{At: at, Blocks: blocks}
		m.count(blocks, up)
		return err
	})
}

func addFolder(archive *tar.Writer, data fs.FS, folder string) error {
	return fs.WalkDir(data, folder, func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			return archive.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755})
		}
		f, err := data.Open(name)
		if err != nil {
			return err
		}
		info, err := f.Stat()
		if err == nil {
			err = archive.WriteHeader(&tar.Header{Name: name, Size: info.Size(), Mode: 0o644})
		}
		if err == nil {
			_, err = io.Copy(archive, f)
		}
		return errors.Join(err, f.Close())
	})
}

// blockWriter cuts a stream into blocks. The last one stays in raw, and is never empty.
type blockWriter struct {
	size int
	full func(raw []byte) error
	raw  []byte
}

func (w *blockWriter) Write(p []byte) (n int, err error) {
	if len(w.raw) >= w.size && len(p) > 0 {
		err, w.raw = w.full(w.raw), nil
	}
	w.raw = append(w.raw, p...)
	return len(p), err
}

// blockReader reads the contents of blocks as one stream.
type blockReader struct {
	next func() (contents, bool)
	rest []byte
}

func (r *blockReader) Read(p []byte) (int, error) {
	if len(r.rest) == 0 {
		c, ok := r.next()
		if !ok {
			return 0, io.EOF
		}
		if c.err != nil {
			return 0, c.err
		}
		r.rest = c.raw
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// unpack writes the files of a snapshot into a folder, durably.
func (o *RestoreOptions) unpack(ctx context.Context, s *Snapshot, folder string) error {
	next, stop := iter.Pull(fetchAll(ctx, o.Store, s.blocks()))
	defer stop()
	archive := tar.NewReader(&blockReader{next: next})
	for {
		h, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if !fs.ValidPath(h.Name) {
			return errs.New(errs.Corrupt, "the snapshot has a file %.200q, which is outside the data directory", h.Name)
		}
		if name := o.FS.PathJoin(folder, h.Name); h.Typeflag == tar.TypeDir {
			err = o.FS.MkdirAll(name, 0o755)
		} else {
			err = o.writeFile(name, archive)
		}
		if err := errors.Join(err, vfs.SyncDir(o.FS, o.FS.PathJoin(folder, path.Dir(h.Name)))); err != nil {
			return err
		}
	}
}

func (o *RestoreOptions) writeFile(name string, from io.Reader) error {
	f, err := o.FS.Create(name, vfs.WriteCategory)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Sync(), f.Close())
}
