package appender

import (
	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/internal/vfs"
)

// isOnDevice reports whether a file's bytes are stored outside of memory. tmpfs accepts direct I/O, but its pages are the file.
func isOnDevice(file vfs.File) bool {
	var stat unix.Statfs_t
	return file.Fd() != vfs.InvalidFd && unix.Fstatfs(int(file.Fd()), &stat) == nil && stat.Type != unix.TMPFS_MAGIC
}

// setDirect switches a descriptor to direct I/O. It fails where the file system has none.
func setDirect(file vfs.File) error {
	_, err := unix.FcntlInt(file.Fd(), unix.F_SETFL, unix.O_DIRECT)
	return err
}

// largestFolio is the most that the kernel caches as one unit. It frees only the units that lie wholly within a range.
const largestFolio = 2 << 20

// dropPages frees the clean cached pages between two offsets, and those that the call for the preceding range had to leave.
func dropPages(file vfs.File, from, to int64) {
	if from < to && file.Fd() != vfs.InvalidFd {
		from &^= largestFolio - 1
		_ = unix.Fadvise(int(file.Fd()), from, to-from, unix.FADV_DONTNEED) // It is only advice.
	}
}
