package iceberg

import (
	"context"
	"crypto/rand"
	"errors"
	"net/url"
	"os"
	"path/filepath"

	iceio "github.com/apache/iceberg-go/io"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// The library's local files are not synced, and a stream's rows expire once they are exported.
func init() {
	iceio.Unregister("")
	iceio.Register("", func(context.Context, *url.URL, map[string]string) (iceio.IO, error) { return syncedFS{}, nil })
}

// folderFS renames the files of a local catalog. Tests replace it.
var folderFS = vfs.Default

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
	if err := vfs.RenameNew(folderFS, from, to); err != nil {
		return err
	}
	return vfs.SyncDir(vfs.Default, filepath.Dir(to))
}

// CheckFolder refuses a local catalog whose file system cannot commit. Any other fault may pass, so the export reports it.
func (c Config) CheckFolder() error {
	folder := c.folder()
	if folder == "" {
		return nil
	}
	first, second := filepath.Join(folder, "."+rand.Text()), filepath.Join(folder, "."+rand.Text())
	defer func() { _, _ = os.Remove(first), os.Remove(second) }()
	err := syncedFS{}.WriteFile(first, nil)
	if err == nil && errors.Is(vfs.RenameNew(folderFS, first, second), errors.ErrUnsupported) {
		return errs.SQL(codes.FeatureNotSupported, "the file system of --iceberg-catalog has neither hard links nor a rename that keeps an existing file").
			WithHint("Iceberg needs one of them to commit. Use a folder on another file system, or a REST catalog.")
	}
	return nil
}
