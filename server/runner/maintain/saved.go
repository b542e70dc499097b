package maintain

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/sql/ivm"
)

// A view's file in a checkpoint normally holds the circuit's serialized state. For a large state it holds an index
// instead, which refers to two folders next to the file: the packs, and the store of evicted state. See
// docs/internals/format/circuit.md.
const (
	indexMagic               = "MIRACLEP\x01"
	packsSuffix, storeSuffix = ".packs", ".store"
	// indexFrom is the size of state from which a checkpoint writes only what has changed.
	indexFrom = 4 * limit.MiB
)

// stateIndex is the index of a large state. It is stored as JSON after indexMagic.
type stateIndex struct {
	Pieces []piece `json:"pieces"`
	// Store has the files of the evicted state.
	Store map[string]storeFile `json:"store,omitempty"`
}

// storeFile describes one file of evicted state. An sstable has no Sum, because its blocks have their own checksums.
type storeFile struct {
	Size int64  `json:"size"`
	Sum  uint64 `json:"sum,omitempty"`
}

// circuitFile is a view's file of a checkpoint that is being written.
type circuitFile struct {
	program *ivm.Program
	edition int64
	path    string
	// previous is the view's file of the last checkpoint. unchanged says that this one is a link to that.
	previous  savedFile
	unchanged bool
	// A small state is in state, and a large state in packs. evicted says that a copy of the view's store is beside the file.
	state   bytes.Buffer
	packs   *pieceWriter
	evicted bool
	// sum is the file's checksum, once it is finished.
	sum      uint64
	finished bool
}

// serialize takes all that the file needs from the view, between two steps.
func (f *circuitFile) serialize(v *view) error {
	if f.evicted = v.store != nil; f.packs == nil && !f.evicted && v.program.Memory() < indexFrom {
		return errs.Guard(func() error { return v.program.Circuit.Checkpoint(&f.state) })
	}
	if f.packs == nil {
		f.packs = f.previous.pieces.beginNext(v.o.FS, f.path+packsSuffix)
	}
	if err := errs.Guard(func() error { return v.program.Circuit.Checkpoint(f.packs) }); err != nil || !f.evicted {
		return err
	}
	return v.store.Checkpoint(f.path + storeSuffix)
}

// finish makes the file durable, unless it is already. It does not use the view.
func (f *circuitFile) finish(fs vfs.FS) (err error) {
	if f.finished {
		return nil
	}
	if f.unchanged {
		f.sum, f.finished = f.previous.sum, true
		return linkSaved(fs, f.previous.path, fs.PathDir(f.path))
	}
	if f.packs != nil {
		if err := f.finishIndex(fs); err != nil {
			return err
		}
	}
	f.sum, err = writeSummed(fs, f.path, func(w io.Writer) error {
		_, err := f.state.WriteTo(w)
		return err
	})
	f.state, f.finished = bytes.Buffer{}, true
	return err
}

// movedTo describes the finished file after it has moved to another path.
func (f *circuitFile) movedTo(path string) savedFile {
	moved := savedFile{path: path, sum: f.sum, edition: f.edition, pieces: f.packs.movedTo(path + packsSuffix)}
	if f.unchanged {
		moved.pieces = pieces{dir: path + packsSuffix, list: f.previous.pieces.list}
	}
	return moved
}

// finishIndex makes the packs durable, and puts their index into f.state.
func (f *circuitFile) finishIndex(fs vfs.FS) (err error) {
	if err := f.packs.finish(); err != nil {
		return err
	}
	index := stateIndex{Pieces: f.packs.list}
	if f.evicted {
		if index.Store, err = describeStoreFiles(fs, f.path+storeSuffix); err != nil {
			return err
		}
	}
	f.state.WriteString(indexMagic)
	return json.NewEncoder(&f.state).Encode(index)
}

func describeStoreFiles(fs vfs.FS, dir string) (map[string]storeFile, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, err
	}
	files := map[string]storeFile{}
	for _, name := range names {
		if files[name], err = describeStoreFile(fs, fs.PathJoin(dir, name)); err != nil {
			return nil, err
		}
	}
	return files, nil
}

func describeStoreFile(fs vfs.FS, path string) (d storeFile, err error) {
	if strings.HasSuffix(path, ".sst") {
		info, err := fs.Stat(path)
		if err != nil {
			return d, err
		}
		return storeFile{Size: info.Size()}, nil
	}
	f, err := fs.Open(path)
	if err != nil {
		return d, err
	}
	defer func() { _ = f.Close() }() // it was only read
	h := xxh3.New()
	d.Size, err = io.Copy(h, f)
	d.Sum = h.Sum64()
	return d, err
}

// savedState is a view's file of a checkpoint, opened.
type savedState struct {
	// Reader yields the circuit's serialized state, which has size bytes.
	io.Reader
	size   int64
	pieces pieces
	// store are the paths of the evicted state's files.
	store []string
}

// readSaved opens a view's file of a checkpoint and the files that its index refers to, and passes them to read. Damage
// is reported as Corrupt.
func readSaved(fs vfs.FS, path string, sum uint64, read func(savedState) error) error {
	return readSummed(fs, path, sum, func(file io.Reader) error {
		r := bufio.NewReader(file)
		if start, _ := r.Peek(len(indexMagic)); string(start) != indexMagic {
			info, err := fs.Stat(path)
			if err != nil {
				return err
			}
			return read(savedState{Reader: r, size: info.Size()})
		}
		_, _ = r.Discard(len(indexMagic))
		var index stateIndex
		if err := json.NewDecoder(r).Decode(&index); err != nil {
			return errs.New(errs.Corrupt, "checkpoint %s: %w", path, err)
		}
		s := savedState{pieces: pieces{dir: path + packsSuffix, list: index.Pieces}}
		s.Reader = &pieceReader{fs: fs, pieces: s.pieces}
		s.size = s.pieces.size()
		for _, name := range slices.Sorted(maps.Keys(index.Store)) {
			s.store = append(s.store, fs.PathJoin(path+storeSuffix, name))
			if d, err := describeStoreFile(fs, s.store[len(s.store)-1]); vfs.Scarce(err) {
				return err
			} else if err != nil || d != index.Store[name] {
				return errs.New(errs.Corrupt, "checkpoint %s is missing or damaged", s.store[len(s.store)-1])
			}
		}
		return read(s)
	})
}

// load restores the circuit's state from its checkpoint.
func (v *view) load(s savedState) error {
	err := errs.Guard(func() error {
		if err := v.program.Circuit.Restore(s); err != nil {
			return err
		}
		return v.useDisk(s.store...)
	})
	v.settle()
	v.loaded = v.account.State()
	return err
}

// linkSaved links a view's file of a checkpoint, and the folders beside it, into another folder.
func linkSaved(fs vfs.FS, path, to string) error {
	for _, dir := range []string{path + packsSuffix, path + storeSuffix} {
		names, err := fs.List(dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for _, name := range names {
			if err := vfs.LinkInto(fs, fs.PathJoin(to, fs.PathBase(dir)), fs.PathJoin(dir, name)); err != nil {
				return err
			}
		}
		if len(names) > 0 {
			if err := vfs.SyncDir(fs, fs.PathJoin(to, fs.PathBase(dir))); err != nil {
				return err
			}
		}
	}
	return vfs.LinkInto(fs, to, path)
}
