package vfs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

func renameNoReplace(old, name string) error {
	err := unix.Renameat2(unix.AT_FDCWD, old, unix.AT_FDCWD, name, unix.RENAME_NOREPLACE)
	if err == nil {
		return nil
	}
	if errors.Is(err, unix.EINVAL) { // The file system lacks the flag.
		err = errors.ErrUnsupported
	}
	return &os.LinkError{Op: "rename", Old: old, New: name, Err: err}
}
