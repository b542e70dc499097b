package aborted

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

const (
	// slotsPerFile bounds a file to 2.5 MiB, because forgotten transactions leave the disk only in whole files.
	slotsPerFile = 1 << 16
	// stride is how many slots are read at once, and have one fence in memory.
	stride = 128
	suffix = ".aborted"
)

// Options say where an Index is.
type Options struct {
	FS  vfs.FS
	Dir string
	// SlotsPerFile replaces slotsPerFile in tests, unless it is 0.
	SlotsPerFile int
}

// State describes the synced part of an Index. The log's snapshot saves it, and Open restores the Index from it.
type State struct {
	// Forgotten is the offset that was passed to Forget. Transactions that ended below it are no longer returned.
	Forgotten int64
	// Generation counts how often the files were replaced because of damage (Renew).
	Generation int64
	Files      []FileState
}

// FileState is the state of one file.
type FileState struct {
	First int64 // the marker of its first transaction
	Slots int64
}

// Index is the open aborted index of one partition. Only one goroutine at a time may call Append, Forget, Sync and State. Reads may run
// concurrently.
type Index struct {
	opts     Options
	dirty    []*file
	newFiles bool // directory entries to sync

	mu struct {
		sync.RWMutex
		forgotten  int64
		generation int64
		files      []*file
		closed     bool
	}
}

type file struct {
	name  string
	state FileState
	last  int64 // the marker of its last transaction, or -1 if it is not known yet

	// mu guards checked and fences, which readers fill in while they share the Index's read lock. open guards data.
	mu      sync.Mutex
	checked bool    // the header has been verified
	fences  []fence // of the whole strides that were read so far, in order

	open sync.Mutex
	data vfs.File
}

// fence summarizes the slots of one stride, so that a query can skip the stride without reading it.
type fence struct {
	last   int64 // the marker of the last one
	first  int64 // the lowest first offset
	stable int64 // of the last one
}

func (x *Index) file(st FileState) *file {
	name := fmt.Sprintf("%020d%s", st.First, suffix)
	if x.mu.generation > 0 {
		name = fmt.Sprintf("%020d-%d%s", st.First, x.mu.generation, suffix)
	}
	return &file{name: x.opts.FS.PathJoin(x.opts.Dir, name), state: st, last: -1}
}

// Open opens the index at a State without accessing any file. Damaged or missing files are detected when they are read.
func Open(opts Options, state State) *Index {
	if opts.SlotsPerFile == 0 {
		opts.SlotsPerFile = slotsPerFile
	}
	x := &Index{opts: opts}
	x.mu.forgotten, x.mu.generation = state.Forgotten, state.Generation
	for _, st := range state.Files {
		x.mu.files = append(x.mu.files, x.file(st))
	}
	return x
}

// Append adds transactions at the end, in the order of their markers. Readers see them when it returns. n is how many were added, which is
// fewer than all only with an error.
func (x *Index) Append(txns []Txn) (n int, err error) {
	for n < len(txns) {
		f := x.current()
		if f == nil || f.state.Slots >= int64(x.opts.SlotsPerFile) {
			if f, err = x.roll(txns[n].Last); err != nil {
				return n, err
			}
		}
		piece := txns[n:min(len(txns), n+x.opts.SlotsPerFile-int(f.state.Slots))]
		if err := x.write(f, piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

func (x *Index) current() *file {
	if n := len(x.mu.files); n > 0 {
		return x.mu.files[n-1]
	}
	return nil
}

// roll begins a new file, whose first transaction has its marker at an offset.
func (x *Index) roll(first int64) (*file, error) {
	f := x.file(FileState{First: first})
	if err := x.opts.FS.MkdirAll(x.opts.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("aborted transactions: %w", err)
	}
	// The file may exist from before a crash. It is overwritten, not truncated.
	data, err := x.opts.FS.OpenReadWrite(f.name, vfs.WriteCategory)
	if err != nil {
		return nil, fmt.Errorf("aborted transactions: create: %w", err)
	}
	if _, err := data.WriteAt(encodeHeader(first), 0); err != nil {
		data.Close()
		return nil, fmt.Errorf("aborted transactions %s: write: %w", f.name, err)
	}
	f.data, x.newFiles = data, true
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.files = append(x.mu.files, f)
	return f, nil
}

func (x *Index) write(f *file, txns []Txn) error {
	p := make([]byte, 0, len(txns)*SlotSize)
	for i := range txns {
		p = txns[i].append(p)
	}
	data, err := f.opened(x.opts.FS)
	if err == nil {
		_, err = data.WriteAt(p, headerSize+f.state.Slots*SlotSize)
	}
	if err != nil {
		return fmt.Errorf("aborted transactions %s: write: %w", f.name, err)
	}
	if !slices.Contains(x.dirty, f) {
		x.dirty = append(x.dirty, f)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	f.state.Slots += int64(len(txns))
	f.last = txns[len(txns)-1].Last
	return nil
}

// Sync makes everything appended durable. Its error is final for the caller.
func (x *Index) Sync() error {
	for _, f := range x.dirty {
		data, err := f.opened(x.opts.FS)
		if err != nil {
			return fmt.Errorf("aborted transactions %s: %w", f.name, err)
		}
		if err := data.SyncData(); err != nil {
			return errs.New(errs.Unavailable, "aborted transactions %s: sync failed, restart to recover: %w", f.name, err)
		}
	}
	x.dirty = x.dirty[:0]
	if x.newFiles {
		if err := vfs.SyncDir(x.opts.FS, x.opts.Dir); err != nil {
			return fmt.Errorf("aborted transactions: %w", err)
		}
		x.newFiles = false
	}
	return nil
}

// Dirty reports whether Sync has something to do.
func (x *Index) Dirty() bool { return len(x.dirty) > 0 || x.newFiles }

// State returns the current state. It is durable if State is called right after Sync.
func (x *Index) State() State {
	st := State{Forgotten: x.mu.forgotten, Generation: x.mu.generation}
	for _, f := range x.mu.files {
		if f.state.Slots > 0 {
			st.Files = append(st.Files, f.state)
		}
	}
	return st
}

// Retired are files that have left their Index. They may be deleted once no snapshot names them.
type Retired []retired

type retired struct {
	fs   vfs.FS
	name string
}

// Remove deletes the files.
func (r Retired) Remove() error {
	for _, f := range r {
		if err := f.fs.Remove(f.name); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return fmt.Errorf("aborted transactions: remove: %w", err)
		}
	}
	return nil
}

// Forget drops the transactions that ended below an offset, and retires the files that hold no others. An unreadable file is kept until
// everything after it is forgotten.
func (x *Index) Forget(below int64) (gone Retired) {
	if below <= x.mu.forgotten {
		return nil
	}
	n := 0
	for i := range x.mu.files {
		if last, err := x.lastOf(i); err == nil && last < below {
			n = i + 1
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.forgotten = below
	return x.giveUpLocked(n)
}

// Renew retires all files after damage. The caller must append all transactions again, and they go to files with new names.
func (x *Index) Renew() Retired {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.generation++
	return x.giveUpLocked(len(x.mu.files))
}

// giveUpLocked takes the first n files out of the Index.
func (x *Index) giveUpLocked(n int) (gone Retired) {
	for _, f := range x.mu.files[:n] {
		gone = append(gone, retired{x.opts.FS, f.name})
		_ = f.close() // its contents are no longer needed
	}
	x.dirty = slices.DeleteFunc(x.dirty, func(f *file) bool { return slices.Contains(x.mu.files[:n], f) })
	x.mu.files = slices.Clone(x.mu.files[n:])
	return gone
}

// lastOf returns an upper bound of the markers in file i: its last marker, or the first marker of the next file.
func (x *Index) lastOf(i int) (int64, error) {
	f := x.mu.files[i]
	switch {
	case f.last >= 0 || f.state.Slots == 0:
		return f.last, nil
	case i+1 < len(x.mu.files):
		return x.mu.files[i+1].state.First, nil
	}
	var r strideReader
	txns, err := r.read(x, f, int((f.state.Slots-1)/stride))
	if err != nil {
		return 0, err
	}
	f.last = txns[len(txns)-1].Last
	return f.last, nil
}

// Sweep deletes the files that the Index does not have. They were left by a crash, or written after the State at which it was opened.
func (x *Index) Sweep() error {
	known := map[string]bool{}
	for _, f := range x.mu.files {
		known[f.name] = true
	}
	return vfs.Sweep(x.opts.FS, x.opts.Dir, known, suffix)
}

// Close closes the files.
func (x *Index) Close() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.closed = true
	var first error
	for _, f := range x.mu.files {
		if err := f.close(); first == nil {
			first = err
		}
	}
	x.mu.files = nil
	return first
}

// opened returns the file's handle, and opens it if necessary.
func (f *file) opened(fs vfs.FS) (vfs.File, error) {
	f.open.Lock()
	defer f.open.Unlock()
	if f.data == nil {
		data, err := fs.OpenReadWrite(f.name, vfs.WriteCategory)
		if err != nil {
			return nil, err
		}
		f.data = data
	}
	return f.data, nil
}

func (f *file) close() error {
	f.open.Lock()
	defer f.open.Unlock()
	if f.data == nil {
		return nil
	}
	err := f.data.Close()
	f.data = nil
	return err
}

// Files lists the files of State, each with the number of its bytes that are valid.
func (x *Index) Files() (files []vfs.Extent) {
	for _, f := range x.mu.files {
		if f.state.Slots > 0 {
			files = append(files, vfs.Extent{Path: f.name, Size: headerSize + f.state.Slots*SlotSize, Derived: true})
		}
	}
	return files
}
