package appender

import (
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/internal/vfs"
)

// cachedPercent returns how much of a file's first bytes is in the page cache.
func cachedPercent(t *testing.T, file vfs.File, size int) int {
	mapped, err := unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(mapped)
	pages, cached := make([]byte, (size-1)/unix.Getpagesize()+1), 0
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(size), uintptr(unsafe.Pointer(&pages[0]))); errno != 0 {
		t.Fatal(errno)
	}
	for _, page := range pages {
		cached += int(page & 1)
	}
	return 100 * cached / len(pages)
}

func TestPageCacheStaysEmpty(t *testing.T) {
	const piece, pieces = 1_000_003, 32
	for name, c := range map[string]struct {
		fs     vfs.FS
		cached bool
	}{"direct": {vfs.Default, false}, "refused": {refusing{vfs.Default}, false}, "cached": {vfs.Default, true}} {
		file, path := create(t, c.fs)
		if !isOnDevice(file) {
			t.Skip("the temporary directory is in memory")
		}
		a, p := New(c.fs, path), make([]byte, piece)
		defer a.Rest()
		for i := range int64(pieces) {
			w := a.Begin(file, i*piece, c.cached)
			w.Write(p)
			must(t, w.Finish())
			must(t, file.SyncData())
			a.DropSynced(file)
		}
		if got := cachedPercent(t, file, piece*pieces); c.cached != (got > 25) {
			t.Errorf("%s: %d %% are cached after the writes", name, got)
		}
		for i := range int64(pieces) {
			_, err := file.ReadAt(p, i*piece)
			must(t, err)
			a.ReadOnce(file, i*piece, (i+1)*piece)
		}
		if got := cachedPercent(t, file, piece*pieces); c.cached != (got > 25) {
			t.Errorf("%s: %d %% are cached after the reads", name, got)
		}
	}
}
