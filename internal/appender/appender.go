package appender

import (
	"errors"
	"sync/atomic"
	"syscall"

	"github.com/miracledb/miracledb/internal/vfs"
)

const (
	// BlockSize is the alignment of direct writes, in the file and in memory. A device that needs more refuses them.
	BlockSize = 4096
	// LeastDirect is the size from which a write bypasses the page cache. The writer waits for the disk, so smaller writes would limit its rate.
	LeastDirect = 256 << 10
	// leastPaddedDirect is LeastDirect for a padded file. Its writer waits for a sync anyway, and below this size both ways cost the same.
	leastPaddedDirect = 16 << 10
)

// RoundUp returns the least multiple of BlockSize that is not below n.
func RoundUp(n int64) int64 { return (n + BlockSize - 1) &^ (BlockSize - 1) }

// Appender writes one file. Only one goroutine at a time may use it, except for ReadOnce.
type Appender struct {
	fs     vfs.FS
	name   string
	direct vfs.File // the descriptor for direct I/O, or nil while it is closed
	// refused is set once the file system has refused direct I/O. unwanted is then the range whose pages DropSynced has yet to drop.
	refused  bool
	unwanted struct{ from, to int64 }
	// bypassed is set once some bytes of the file were meant to stay out of the page cache.
	bypassed atomic.Bool
	// last is a copy of the block at lastAt, in which the previous write has ended. It is nil unless the file is padded.
	last   *[BlockSize]byte
	lastAt int64
}

// New returns an Appender that writes exactly the bytes that it is given. It opens nothing yet.
func New(fs vfs.FS, name string) *Appender { return &Appender{fs: fs, name: name} }

// NewPadded returns an Appender that overwrites the rest of a write's last block with zeros. Nothing else may change the file.
func NewPadded(fs vfs.FS, name string) *Appender {
	return &Appender{fs: fs, name: name, last: new([BlockSize]byte), lastAt: -1}
}

func (a *Appender) isPadded() bool { return a.last != nil }

// writeBlocks writes aligned blocks past the page cache if it can, and otherwise through it. end is where the caller's bytes end, which may
// be in a partial block after p.
func (a *Appender) writeBlocks(file vfs.File, p []byte, at, end int64) error {
	a.bypassed.Store(true)
	if a.openDirect(file) {
		// The kernel allocates the block of a cached page only at its writeback. That block would then lie apart from its neighbours.
		if !a.isPadded() {
			if err := file.Preallocate(at, end-at); vfs.Scarce(err) {
				return err
			}
		}
		if _, err := a.direct.WriteAt(p, at); !errors.Is(err, syscall.EINVAL) {
			return err
		}
		a.refused = true
		a.Rest()
	}
	if a.unwanted.from == a.unwanted.to {
		a.unwanted.from = at
	}
	a.unwanted.to = at + int64(len(p))
	_, err := file.WriteAt(p, at)
	return err
}

// openDirect reports whether the descriptor for direct I/O is open, after trying to open it.
func (a *Appender) openDirect(file vfs.File) bool {
	if a.direct != nil {
		return true
	}
	if a.refused || !isOnDevice(file) {
		a.refused = true
		return false
	}
	direct, err := a.fs.OpenReadWrite(a.name, vfs.WriteCategory)
	if err != nil {
		return false // This write can do without a second descriptor, and the next one tries again.
	}
	a.direct = direct
	if setDirect(direct) != nil {
		a.refused = true
		a.Rest()
	}
	return !a.refused
}

// DropSynced frees the cached pages of the bytes that should have bypassed the page cache and could not, so that the kernel uses the same
// memory for the next ones. The caller has just synced the file.
func (a *Appender) DropSynced(file vfs.File) {
	dropPages(file, a.unwanted.from, a.unwanted.to)
	a.unwanted.from = a.unwanted.to
}

// ReadOnce tells the kernel that a reader which goes through the file once has got the bytes between two offsets. If the file bypasses the
// page cache, those pages are freed, and the disk begins to read as many further bytes. Any goroutine may call it.
func (a *Appender) ReadOnce(file vfs.File, from, to int64) {
	if to-from >= LeastDirect && a.bypassed.Load() {
		dropPages(file, from, to)
		_ = file.Prefetch(to, to-from) // The next read reports any error.
	}
}

// Rest closes the Appender's own descriptor. The next write that needs it opens it again.
func (a *Appender) Rest() {
	if a.direct != nil {
		_ = a.direct.Close() // Every write through it has reported its own error.
		a.direct = nil
	}
}

// cachedAfterRead is how many bytes go through the page cache after a read.
const cachedAfterRead = 64 << 20

// Demand decides whether new bytes are worth their pages: they are while somebody keeps reading the files to which they belong. The zero
// Demand has no readers. It is safe for concurrent use.
type Demand struct{ left atomic.Int64 }

// NoteRead records a read from the files.
func (d *Demand) NoteRead() {
	if d.left.Load() != cachedAfterRead { // Storing on every call would make the cores contend for the cache line.
		d.left.Store(cachedAfterRead)
	}
}

// NoteWrite records that n bytes were written.
func (d *Demand) NoteWrite(n int64) { d.left.Add(-n) }

// WantsCache reports whether the next bytes should go through the page cache.
func (d *Demand) WantsCache() bool { return d.left.Load() > 0 }
