package machine

import (
	"io"
	"io/fs"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/miracledb/miracledb/internal/vfs"
)

// FS returns the file system as the process sees it.
func (p *Process) FS() vfs.FS { return processFS{p} }

// processFS passes each operation to the disk that has the path.
type processFS struct{ p *Process }

func (f processFS) diskOf(name string) *disk {
	if name == SharedDir || strings.HasPrefix(name, SharedDir+"/") {
		return f.p.machine.network.shared
	}
	return f.p.disk
}

// change runs an operation that changes the disk of a path. A planned crash comes first.
func (f processFS) change(name string, operation func(*disk) error) error {
	return f.changeOrTear(name, operation, func(Crash) {})
}

// changeOrTear is change for an operation of which a part may happen. It calls tear just before a planned crash.
func (f processFS) changeOrTear(name string, operation func(*disk) error, tear func(Crash)) error {
	if !f.p.IsDetached() {
		time.Sleep(f.p.machine.latencyOf(name))
	}
	if !f.p.IsDetached() {
		if crash := f.p.machine.countChange(); crash != nil {
			tear(*crash)
			f.p.Crash(*crash)
		}
	}
	d := f.diskOf(name)
	d.changing.Lock()
	defer d.changing.Unlock()
	if d != f.p.disk && f.p.IsDetached() {
		return &fs.PathError{Op: "write", Path: name, Err: syscall.EIO}
	}
	return operation(d)
}

// openToWrite is change for an operation that opens a file.
func (f processFS) openToWrite(name string, open func(*disk) (vfs.File, error)) (opened vfs.File, err error) {
	err = f.change(name, func(d *disk) (err error) {
		opened, err = open(d)
		return err
	})
	return f.wrap(name, opened, err)
}

func (f processFS) wrap(name string, opened vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	wrapped := &file{File: opened, fs: f, name: name}
	f.diskOf(name).open.Store(wrapped, nil)
	return wrapped, nil
}

func (f processFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return f.openToWrite(name, func(d *disk) (vfs.File, error) {
		d.release(name)
		return d.files.Create(name, category)
	})
}

func (f processFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return f.openToWrite(name, func(d *disk) (vfs.File, error) { return d.files.OpenReadWrite(name, category) })
}

func (f processFS) ReuseForWrite(old, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.Rename(old, name); err != nil {
		return nil, err
	}
	return f.OpenReadWrite(name, category)
}

func (f processFS) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	d := f.diskOf(name)
	d.changing.Lock()
	defer d.changing.Unlock()
	opened, err := d.files.Open(name)
	return f.wrap(name, opened, err)
}

func (f processFS) OpenDir(name string) (vfs.File, error) { return f.Open(name) }

func (f processFS) Link(old, name string) error {
	return f.change(name, func(d *disk) error { return d.files.Link(old, name) })
}

func (f processFS) Remove(name string) error {
	return f.change(name, func(d *disk) error {
		d.release(name)
		return d.files.Remove(name)
	})
}

func (f processFS) RemoveAll(name string) error {
	return f.change(name, func(d *disk) error {
		below, _ := vfs.Walk(d.files, name) // A path that is no directory has nothing below it.
		for _, e := range below {
			d.release(e.Path)
		}
		d.release(name)
		return d.files.RemoveAll(name)
	})
}

func (f processFS) Rename(old, name string) error {
	return f.change(name, func(d *disk) error {
		if err := d.files.Rename(old, name); err != nil {
			return err
		}
		d.reserved[name] = d.reserved[old]
		delete(d.reserved, old)
		return nil
	})
}

func (f processFS) MkdirAll(dir string, mode fs.FileMode) error {
	return f.change(dir, func(d *disk) error { return d.files.MkdirAll(dir, mode) })
}

func (f processFS) Lock(name string) (io.Closer, error) {
	held := &lock{}
	err := f.change(name, func(d *disk) (err error) {
		held.file, err = d.files.Lock(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	if f.diskOf(name) == f.p.disk {
		return held, nil // A crash leaves this disk to the process.
	}
	return held, f.p.own(held)
}

// lock may be closed both by the end of its process and by its holder.
type lock struct {
	file io.Closer
	once sync.Once
}

func (l *lock) Close() (err error) {
	l.once.Do(func() { err = l.file.Close() })
	return err
}

func (f processFS) List(dir string) ([]string, error) {
	d := f.diskOf(dir)
	d.changing.Lock()
	defer d.changing.Unlock()
	return d.files.List(dir)
}

func (f processFS) Stat(name string) (vfs.FileInfo, error) {
	d := f.diskOf(name)
	d.changing.Lock()
	defer d.changing.Unlock()
	return d.files.Stat(name)
}

func (f processFS) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	free := uint64(min(f.diskOf(name).free.Load(), Capacity))
	return vfs.DiskUsage{AvailBytes: free, TotalBytes: Capacity, UsedBytes: Capacity - free}, nil
}

func (processFS) PathBase(name string) string     { return path.Base(name) }
func (processFS) PathJoin(parts ...string) string { return path.Join(parts...) }
func (processFS) PathDir(name string) string      { return path.Dir(name) }
func (processFS) Unwrap() vfs.FS                  { return nil }

// file is an open file of a process.
type file struct {
	vfs.File
	fs   processFS
	name string
	// offset is where Write goes on.
	offset int64
}

// grow takes the space that the file needs to reach a size.
func (f *file) grow(d *disk, size int64) error {
	info, err := f.File.Stat()
	if err != nil {
		return err
	}
	return d.take(f.name, size-max(info.Size(), d.reserved[f.name]))
}

func (f *file) Write(p []byte) (n int, err error) {
	err = f.fs.change(f.name, func(d *disk) error {
		if err := f.grow(d, f.offset+int64(len(p))); err != nil {
			return err
		}
		n, err = f.File.Write(p)
		f.offset += int64(n)
		return err
	})
	return n, err
}

func (f *file) WriteAt(p []byte, offset int64) (n int, err error) {
	err = f.fs.changeOrTear(f.name, func(d *disk) error {
		if err := f.grow(d, offset+int64(len(p))); err != nil {
			return err
		}
		n, err = f.File.WriteAt(p, offset)
		return err
	}, func(c Crash) { f.tear(p, offset, c) })
	return n, err
}

// sectorSize is the most that a disk writes atomically.
const sectorSize = 512

// tear writes some sectors of a write that a power cut interrupts. A block that survives the cut is then partly old and partly new.
func (f *file) tear(p []byte, offset int64, c Crash) {
	d := f.fs.diskOf(f.name)
	d.changing.Lock()
	defer d.changing.Unlock()
	if !c.PowerCut || d != f.fs.p.disk || f.grow(d, offset+int64(len(p))) != nil {
		return
	}
	random := rand.New(rand.NewPCG(c.Seed, 1))
	for len(p) > 0 {
		n := min(len(p), int(sectorSize-offset%sectorSize))
		if random.IntN(2) == 0 {
			_, _ = f.File.WriteAt(p[:n], offset) // If this fails, the write itself does.
		}
		p, offset = p[n:], offset+int64(n)
	}
}

// ReadAt reads nothing without an error, as that of an os.File does.
func (f *file) ReadAt(p []byte, offset int64) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	return f.File.ReadAt(p, offset)
}

func (f *file) Preallocate(offset, length int64) error {
	return f.fs.change(f.name, func(d *disk) error {
		if err := f.grow(d, offset+length); err != nil {
			return err
		}
		d.reserved[f.name] = max(d.reserved[f.name], offset+length)
		return nil
	})
}

func (f *file) Sync() error {
	return f.fs.change(f.name, func(*disk) error { return f.File.Sync() })
}

func (f *file) SyncData() error { return f.Sync() }

// Close fails the second time, as that of an os.File does.
func (f *file) Close() error {
	if _, isOpen := f.fs.diskOf(f.name).open.LoadAndDelete(f); !isOpen {
		return fs.ErrClosed
	}
	return f.File.Close()
}
