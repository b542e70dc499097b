// Package vfs abstracts the file system: everything durable is written through an FS, so that a test can supply one in memory,
// one that loses what was not synced at a crash, or one that fails on demand.
//
// The interface and its memory, crash and error implementations are Pebble's, which the row store needs anyway; this
// package is the one place that names them.
package vfs

import (
	"errors"
	"math"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/internal/errs"
)

// FS is a file system. File is an open file of one.
type (
	FS   = vfs.FS
	File = vfs.File
)

// OpenOption is an option for opening a file.
type OpenOption = vfs.OpenOption

// DiskUsage is what a volume has and what is free of it.
type DiskUsage = vfs.DiskUsage

// WriteCategory is the category to pass to Create and ReuseForWrite. Only Pebble uses categories, for its statistics.
const WriteCategory = vfs.WriteCategoryUnspecified

// DiskWriteCategory is the type of WriteCategory.
type DiskWriteCategory = vfs.DiskWriteCategory

// SequentialReads tells the operating system that an opened file is read from one end to the other.
var SequentialReads = vfs.SequentialReadsOption

// InvalidFd is what File.Fd gives where there is no file descriptor.
const InvalidFd = vfs.InvalidFd

// Default is the operating system's file system.
var Default FS = osFS{vfs.Default}

// OrDefault returns Default for a nil FS.
func OrDefault(fs FS) FS {
	if fs == nil {
		return Default
	}
	return fs
}

// MemFS is a file system in memory.
type MemFS = vfs.MemFS

// FileInfo describes a file.
type FileInfo = vfs.FileInfo

// NewMem is a strict in-memory file system: CrashClone of it gives what a power cut would have left.
func NewMem() *vfs.MemFS { return vfs.NewCrashableMem() }

// CrashCloneCfg says what a power cut leaves of what was not synced.
type CrashCloneCfg = vfs.CrashCloneCfg

// WithErrors wraps fs so that inj decides before each operation whether it fails.
func WithErrors(fs FS, inj errorfs.Injector) FS { return errorfs.Wrap(fs, inj) }

// Scarce reports whether err is a lack of file descriptors, disk space or quota. Nothing is damaged then, and a retry may succeed.
func Scarce(err error) bool {
	return NoDescriptors(err) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// NoDescriptors reports whether err says that the process or the system has run out of file descriptors.
func NoDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// WriteOutPiece is how much of a file WriteOut gives the disk at once.
const WriteOutPiece = 1 << 20

// WriteOut writes most of a file's bytes between two offsets to disk, a piece at a time, ahead of the sync that makes them durable. The
// syncs of other files then wait behind one piece and not behind all of them. An error must be treated as a failed sync.
func WriteOut(f File, from, to int64) error {
	for at := from + WriteOutPiece; at < to; at += WriteOutPiece {
		if full, err := f.SyncTo(at); full || err != nil {
			return err
		}
	}
	return nil
}

// removePiece is the step by which Remove truncates a file, always to a multiple of it. The kernel caches up to 2 MiB as one unit, and a
// truncation inside a unit zeroes the rest of it, which a socket may still have to send.
const removePiece = 2 << 20

// Remove removes a file that nobody has open. It truncates a large file in steps first, because the syncs of other files wait while ext4
// frees blocks, 50 ms for 64 MiB.
func Remove(fs FS, name string) error {
	if stat, err := fs.Stat(name); err == nil && stat.Size() > removePiece {
		shrink(fs, name, stat.Size())
	}
	return fs.Remove(name)
}

// shrink truncates a file in steps. It ignores errors, since the removal frees the rest. It leaves a file alone that has another hard link,
// such as a backup's.
func shrink(fs FS, name string, size int64) {
	f, err := fs.OpenReadWrite(name, WriteCategory)
	if err != nil {
		return
	}
	defer f.Close()
	var stat unix.Stat_t
	if fd := f.Fd(); fd == InvalidFd || unix.Fstat(int(fd), &stat) != nil || stat.Nlink > 1 {
		return
	}
	for size > removePiece {
		size = (size - 1) / removePiece * removePiece
		if unix.Ftruncate(int(f.Fd()), size) != nil {
			return
		}
	}
}

// Descriptors is how many file descriptors the process may have.
func Descriptors() int {
	var r unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &r); err != nil {
		return math.MaxInt
	}
	return int(min(r.Cur, math.MaxInt))
}

// SyncDir makes creations, renames and removals in dir durable. If dir cannot be opened, it returns that error and has tried no sync. A
// failed sync is Unavailable, and leaves unknown what is durable.
func SyncDir(fs FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return errs.New(errs.Unavailable, "%s: sync failed: %w", dir, err)
	}
	return nil
}
