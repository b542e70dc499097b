package vfs

import "golang.org/x/sys/unix"

// StartWriting starts writing n bytes of a file from an offset to disk, and does not wait. The next sync, which makes them durable and reports
// any error, then has less to do.
func StartWriting(f File, offset, n int64) {
	if fd := f.Fd(); fd != InvalidFd {
		_ = unix.SyncFileRange(int(fd), offset, n, unix.SYNC_FILE_RANGE_WRITE) // The next sync still reports a failed write.
	}
}
