package iceberg

import (
	"context"
	"errors"
	"net/url"
	"os"
	"path/filepath"

	iceio "github.com/apache/iceberg-go/io"

	"github.com/miracledb/miracledb/internal/vfs"
)

// The library's local files are not synced, and a stream's rows expire once they are exported.
func init() {
	iceio.Unregister("")
	iceio.Register("", func(context.Context, *url.URL, map[string]string) (iceio.IO, error) { return syncedFS{}, nil })
}

// syncedFS is the file system of a local catalog. Its names are plain paths.
type syncedFS struct{ iceio.LocalFS }

type syncedFile struct{ *os.File }

func (f syncedFile) Close() error {
	return errors.Join(f.Sync(), f.File.Close(), vfs.SyncDir(vfs.Default, filepath.Dir(f.Name())))
}

func (s syncedFS) MkdirAll(name string) error { return vfs.MakeDir(vfs.Default, name) }

func (s syncedFS) Create(name string) (iceio.FileWriter, error) {
	if err := s.MkdirAll(filepath.Dir(name)); err != nil {
		return nil, err
	}
	f, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	return syncedFile{f}, nil
}

func (s syncedFS) WriteFile(name string, content []byte) error {
	f, err := s.Create(name)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

// Remove accepts a missing file: each expiry removes all that its snapshots mention, also as deleted.
func (s syncedFS) Remove(name string) error {
	if err := os.Remove(name); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}

func (s syncedFS) RenameNoReplace(from, to string) error {
	if err := s.LocalFS.RenameNoReplace(from, to); err != nil {
		return err
	}
	return vfs.SyncDir(vfs.Default, filepath.Dir(to))
}
