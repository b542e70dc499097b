package vfs

import (
	"errors"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// osFS is the operating system's file system, with one error for a link that only a copy can replace.
type osFS struct{ FS }

// Link returns EOPNOTSUPP for EPERM, by which Linux reports a file system without hard links (link(2)). Pebble copies only after the former.
func (fs osFS) Link(old, name string) error {
	err := fs.FS.Link(old, name)
	if errors.Is(err, syscall.EPERM) {
		return &os.LinkError{Op: "link", Old: old, New: name, Err: syscall.EOPNOTSUPP}
	}
	return err
}

func (fs osFS) Unwrap() FS { return fs.FS }

// RenameNew renames a file unless the new name exists, which is os.ErrExist. It is atomic also among the machines that share a file system.
// It fails with errors.ErrUnsupported on one that has neither hard links nor such a rename.
func RenameNew(fs FS, old, name string) error {
	err := fs.Link(old, name)
	if err == nil {
		if err := fs.Remove(old); !errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil
	}
	if errors.Is(err, errors.ErrUnsupported) && vfs.Root(fs) == vfs.Default {
		return renameNoReplace(old, name)
	}
	return err
}

// LinkInto creates a directory, and hard links to some files in it. It copies the files if the file system has no links.
func LinkInto(fs FS, dir string, paths ...string) error {
	err := fs.MkdirAll(dir, 0o700)
	for _, path := range paths {
		if err == nil {
			err = vfs.LinkOrCopy(fs, path, fs.PathJoin(dir, fs.PathBase(path)))
		}
	}
	return err
}
