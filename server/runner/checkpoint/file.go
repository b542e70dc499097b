package checkpoint

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/sql/ivm"
)

// This file writes and reads one view's file of a checkpoint. That file normally holds the circuit's serialized state. For a large state it
// holds an index instead, which refers to two folders next to the file. The first has the packs, which are files with pieces of the serialized
// state. The second has a copy of the key-value store with the state that was evicted from memory. See docs/internals/format/circuit.md.
const (
	indexMagic               = "MIRACLEP\x01"
	packsSuffix, storeSuffix = ".packs", ".store"
	// minIndexedBytes is the size of state from which a checkpoint writes only what has changed.
	minIndexedBytes = 4 * limit.MiB
)

// stateIndex lists where the pieces of a large saved state are stored. It is written to the view's checkpoint file as JSON, after indexMagic.
type stateIndex struct {
	Pieces []piece `json:"pieces"`
	// Store describes, by name, the files with the state that was evicted from memory to disk.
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
	edition int64 // the Circuit.StateVersion that is saved
	path    string
	// previous is the view's file in the last checkpoint. unchanged says that the view's state has not changed since then, so the new file is
	// a link to that file.
	previous  savedFile
	unchanged bool
	// The field state buffers the file's contents. For a large state, packs is not nil and writes the state to separate files in pieces, and
	// the buffer gets only the list of those pieces. evicted says that the view also has state on disk, which is copied to a folder beside the
	// file.
	state   bytes.Buffer
	packs   *pieceWriter
	evicted bool
	// sum is the file's checksum, once it is finished.
	sum      uint64
	finished bool
}

// serialize copies the view's state, so that finish can later write the file while the view runs. The view must be between two steps.
func (f *circuitFile) serialize(fs vfs.FS, c Circuit) error {
	f.evicted = c.Store != nil
	// A small state that is wholly in memory is buffered. f.packs is already set if the Writer has registered the view's partitions for
	// saving in advance.
	if f.packs == nil && !f.evicted && c.Program.Memory() < cmp.Or(c.LargeFrom, minIndexedBytes) {
		return errs.Guard(func() error { return c.Program.Circuit.Checkpoint(&f.state) })
	}
	if f.packs == nil {
		f.packs = f.previous.pieces.beginNext(fs, f.path+packsSuffix)
	}
	if err := errs.Guard(func() error { return c.Program.Circuit.Checkpoint(f.packs) }); err != nil || !f.evicted {
		return err
	}
	return c.Store.Checkpoint(f.path + storeSuffix)
}

// finish writes and syncs the file, or links the previous checkpoint's file if the state is unchanged. A second call does nothing. It does not
// access the view, which may be running again.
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

// movedTo returns a description of the finished file under a new path, for the next checkpoint to reuse. It moves nothing itself.
func (f *circuitFile) movedTo(path string) savedFile {
	moved := savedFile{path: path, sum: f.sum, edition: f.edition, pieces: f.packs.movedTo(path + packsSuffix)}
	if f.unchanged {
		moved.pieces = f.previous.pieces
		moved.pieces.dir = path + packsSuffix
	}
	return moved
}

// finishIndex makes the files with the pieces of a large state durable, and puts the list of those pieces into f.state.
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

// State is the saved state of one view, opened for reading from a checkpoint.
type State struct {
	// Reader yields the circuit's serialized state, which has Size bytes.
	io.Reader
	Size   int64
	pieces pieces
	// Store has the paths of the files with the state that the view had evicted from memory to disk.
	Store []string
}

// readSaved verifies and opens a view's file of a checkpoint, and passes its state to read. For a large state that includes the separate files
// which the view's file lists. Damage is reported as Corrupt.
func readSaved(fs vfs.FS, path string, sum uint64, read func(State) error) error {
	return readSummed(fs, path, sum, func(file io.Reader) error {
		r := bufio.NewReader(file)
		// A file that does not begin with indexMagic holds the serialized state itself.
		if start, _ := r.Peek(len(indexMagic)); string(start) != indexMagic {
			info, err := fs.Stat(path)
			if err != nil {
				return err
			}
			return read(State{Reader: r, Size: info.Size()})
		}
		_, _ = r.Discard(len(indexMagic))
		var index stateIndex
		if err := json.NewDecoder(r).Decode(&index); err != nil {
			return errs.New(errs.Corrupt, "checkpoint %s: %w", path, err)
		}
		s := State{pieces: pieces{dir: path + packsSuffix, list: index.Pieces}}
		s.Reader = &pieceReader{fs: fs, pieces: s.pieces}
		s.Size = s.pieces.size()
		for _, name := range slices.Sorted(maps.Keys(index.Store)) {
			s.Store = append(s.Store, fs.PathJoin(path+storeSuffix, name))
			// A lack of file descriptors or disk space is not damage.
			if d, err := describeStoreFile(fs, s.Store[len(s.Store)-1]); vfs.Scarce(err) {
				return err
			} else if err != nil || d != index.Store[name] {
				return errs.New(errs.Corrupt, "checkpoint %s is missing or damaged", s.Store[len(s.Store)-1])
			}
		}
		return read(s)
	})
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

// savedFile is a view's file in a complete checkpoint.
type savedFile struct {
	path   string
	sum    uint64
	pieces pieces
	// edition is the Circuit.StateVersion that was saved.
	edition int64
}

func circuitName(id delta.RelationID) string { return strconv.FormatUint(uint64(id), 10) + ".circuit" }

// writeSummed writes and syncs a file, and returns the xxh3 checksum of its contents.
func writeSummed(fs vfs.FS, path string, write func(io.Writer) error) (uint64, error) {
	f, err := fs.Create(path, "checkpoint")
	if err != nil {
		return 0, err
	}
	h := xxh3.New()
	w := bufio.NewWriter(io.MultiWriter(h, f))
	err = write(w)
	if err = errors.Join(err, w.Flush()); err == nil {
		err = f.Sync()
	}
	return h.Sum64(), errors.Join(err, f.Close())
}

// readSummed verifies that a file has the checksum sum, and then passes its contents to read. A mismatch is a Corrupt
// error. The checksum is verified in a pass of its own, because read might accept damaged bytes as valid state.
func readSummed(fs vfs.FS, path string, sum uint64, read func(io.Reader) error) error {
	for pass := range 2 {
		f, err := fs.Open(path)
		if err != nil {
			return errs.New(errs.Corrupt, "checkpoint: %w", err)
		}
		r := bufio.NewReaderSize(f, 1<<20)
		if pass == 0 {
			h := xxh3.New()
			if _, err = io.Copy(h, r); err == nil && h.Sum64() != sum {
				err = errs.New(errs.Corrupt, "checkpoint %s: its checksum does not match", path)
			}
		} else {
			err = read(r)
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}
