package lsm

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
)

// pebbleFS is the file system that Pebble writes through.
type pebbleFS struct {
	vfs.FS
	db  *DB
	dir string // the database's
}

// Unwrap is what Pebble calls to find the file system below.
func (p pebbleFS) Unwrap() vfs.FS { return p.FS }

// Create lets flushes and compactions fail on a full disk, because Pebble then removes their partial output, and pauses before their next
// attempt. The database's other files wait for space, since a failure to write one is fatal. A checkpoint in another directory just fails.
func (p pebbleFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if before := p.db.options.BeforeFlush; before != nil && category == "pebble-memtable-flush" {
		before()
	}
	if err := p.syncBeforeMarker(name); err != nil {
		return nil, err
	}
	switch {
	case category == "pebble-memtable-flush" || category == "pebble-compaction":
		p.db.mu.Lock()
		pause := retryPause - time.Since(p.db.mu.failedAt)
		p.db.mu.Unlock()
		time.Sleep(pause) // also while the DB closes: the last flush would otherwise use up its attempts at once
		return withBuffer(p.FS.Create(name, category))
	case p.PathDir(name) == p.dir:
		return p.db.WaitingFS().Create(name, category)
	}
	return p.FS.Create(name, category)
}

// Open reads ahead in the files that Pebble opens for a single scan.
func (p pebbleFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := p.FS.Open(name, options...)
	if err == nil && slices.Contains(options, vfs.SequentialReads) {
		f = &sequentialFile{File: f}
	}
	return f, err
}

// Remove keeps an old marker until the new one is durable.
func (p pebbleFS) Remove(name string) error {
	if err := p.syncBeforeMarker(name); err != nil {
		return err
	}
	return p.FS.Remove(name)
}

// syncBeforeMarker syncs the directory if a file is the marker that names the current manifest. Pebble creates a manifest and its marker, and
// removes the old marker, with only one sync at the end. A power cut could keep any of these changes without the others.
func (p pebbleFS) syncBeforeMarker(name string) error {
	if !strings.HasPrefix(p.PathBase(name), "marker.manifest.") {
		return nil
	}
	if p.PathDir(name) != p.dir {
		return vfs.SyncDir(p.FS, p.PathDir(name))
	}
	return vfs.SyncDir(p.db.WaitingFS(), p.dir) // A failure would be fatal.
}

// WaitingFS returns the DB's file system, on which creating and writing files waits for space as WaitForSpace does.
func (db *DB) WaitingFS() vfs.FS { return waitingFS{db.fs, db} }

type waitingFS struct {
	vfs.FS
	db *DB
}

// Unwrap is what Pebble calls to find the file system below.
func (w waitingFS) Unwrap() vfs.FS { return w.FS }

// MkdirAll waits for space.
func (w waitingFS) MkdirAll(dir string, perm os.FileMode) error {
	return w.db.WaitForSpace(func() error { return w.FS.MkdirAll(dir, perm) })
}

// OpenDir waits for a file descriptor.
func (w waitingFS) OpenDir(name string) (dir vfs.File, err error) {
	err = w.db.WaitForSpace(func() error {
		dir, err = w.FS.OpenDir(name)
		return err
	})
	return dir, err
}

// Create waits for space, and so do the file's writes.
func (w waitingFS) Create(name string, category vfs.DiskWriteCategory) (f vfs.File, err error) {
	err = w.db.WaitForSpace(func() error {
		f, err = w.FS.Create(name, category)
		return err
	})
	if err != nil {
		return nil, err
	}
	return waitingFile{f, w.db}, nil
}

type waitingFile struct {
	vfs.File
	db *DB
}

func (f waitingFile) Write(p []byte) (written int, err error) {
	err = f.db.WaitForSpace(func() error {
		n, err := f.File.Write(p[written:])
		written += n
		return err
	})
	return written, err
}
