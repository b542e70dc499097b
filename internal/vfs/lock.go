package vfs

import (
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// ErrLocked says that another process holds the lock of a file.
var ErrLocked = errors.New("the file is locked")

// Flock creates a file and locks it until it is closed. It uses flock(2), as all releases do: FS.Lock uses fcntl(2), whose locks do not
// exclude those. Errors: ErrLocked, and those of opening the file or of a file system without locks.
func Flock(fs FS, name string) (io.Closer, error) {
	f, err := fs.OpenReadWrite(name, WriteCategory)
	if err != nil {
		return nil, err
	}
	if f.Fd() == InvalidFd {
		return f, nil
	}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
		return f, nil
	}
	_ = f.Close() // Nothing was written.
	if errors.Is(err, unix.EWOULDBLOCK) {
		return nil, ErrLocked
	}
	return nil, &os.PathError{Op: "flock", Path: name, Err: err}
}
