package checkpoint

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// Circuit is the state of a view between two steps.
type Circuit struct {
	View    delta.RelationID
	Program *ivm.Program
	// StateVersion grows whenever the state may have changed.
	StateVersion int64
	// Store has the state that was evicted from memory to disk, or is nil if there is none.
	Store *lsm.Map
	// Definitions are the definitions of relations that the program was compiled with, and that the catalog has since replaced.
	Definitions []*catalog.Relation
	// Progress has the encoded event times (ivm.Progress.Times) from which the view's state can be rebuilt if its file is lost. It may be nil.
	Progress []byte
	// LargeFrom lets tests lower the size (minIndexedBytes) from which only the changed pieces of a state are written.
	LargeFrom limit.Bytes
}

// Writer writes one checkpoint. Its calls come in this order: optionally NameOperators for each view and then SaveImages, Add for each
// view, Commit, and Close. The views may make their calls at the same time.
type Writer struct {
	fs       vfs.FS
	dir      string
	previous *Checkpoint
	now      int64
	streams  ivm.Streams
	mu       struct {
		sync.Mutex
		// images has, for each program that NameOperators has registered, the writer of its serialized state. operators maps each partitioned
		// operator to its program's writer.
		images      map[*ivm.Program]*pieceWriter
		operators   map[*op.Partitioned]*pieceWriter
		files       []*circuitFile
		definitions map[string][]*catalog.Relation
		progress    map[string][]byte
		// room is how many more bytes of small serialized states may be buffered until Commit. Once it is negative, Add writes their files at
		// once.
		room int64
	}
}

// NewWriter begins a checkpoint in the new temporary folder dir. previous is the last checkpoint, or nil. The Writer buffers small states
// until Commit, so that their views need not wait for a sync. The parameter memory limits that buffer, in bytes.
func NewWriter(fs vfs.FS, dir string, previous *Checkpoint, memory int64) (*Writer, error) {
	w := &Writer{fs: fs, dir: dir, previous: previous}
	w.mu.images = map[*ivm.Program]*pieceWriter{}
	w.mu.operators = map[*op.Partitioned]*pieceWriter{}
	w.mu.definitions = map[string][]*catalog.Relation{}
	w.mu.progress = map[string][]byte{}
	w.mu.room = memory
	return w, fs.MkdirAll(dir, 0o700)
}

func (w *Writer) newFile(c Circuit) *circuitFile {
	previous, ok := w.previous.findFile(c.Program)
	return &circuitFile{program: c.Program, edition: c.StateVersion, path: w.fs.PathJoin(w.dir, circuitName(c.View)),
		previous: previous, unchanged: ok && previous.edition == c.StateVersion}
}

// NameOperators registers the operators of a circuit whose state is divided into partitions, so that SaveImages saves those partitions in
// advance. Such operators hold most of any large state.
func (w *Writer) NameOperators(c Circuit) {
	f := w.newFile(c)
	if f.unchanged || len(c.Program.Partitioned()) == 0 {
		return
	}
	packs := f.previous.pieces.beginNext(w.fs, f.path+packsSuffix)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.images[c.Program] = packs
	for _, p := range c.Program.Partitioned() {
		w.mu.operators[p] = packs
	}
}

// SaveImages serializes each partition of the operators that NameOperators has registered, while their views keep running. Such a copy is
// called an image. Add, for which the view must pause, then serializes only what the images lack.
func (w *Writer) SaveImages(ctx context.Context) error {
	for p, packs := range w.mu.operators {
		// Saving a partition in advance only saves time, so a panic (an error with a stack) is ignored here, and Add serializes that partition
		// instead. If the panic recurs there, Add returns it as an error, which stops only that view. A view whose step has panicked meanwhile
		// is not added at all.
		packs.syncsEarly = true
		err := errs.Guard(func() error { return p.SaveImages(ctx, packs) })
		packs.syncsEarly = false
		if err != nil && errs.StackOf(err) == "" {
			return err
		}
	}
	return nil
}

// SetStreams stores the log's time and the event times that the streams have reached at the checkpoint's Position.
func (w *Writer) SetStreams(now time.Time, streams ivm.Streams) {
	w.now, w.streams = now.UnixMicro(), streams
}

// Add saves the state of a view that has reached the checkpoint's Position. It returns a panic as an error. After an error the checkpoint
// lacks that view.
func (w *Writer) Add(c Circuit) error {
	f := w.newFile(c)
	if !f.unchanged {
		if err := w.serialize(f, c); err != nil {
			return errors.Join(err, f.packs.discard())
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.files = append(w.mu.files, f)
	if c.Progress != nil {
		w.mu.progress[circuitName(c.View)] = c.Progress
	}
	if len(c.Definitions) > 0 {
		w.mu.definitions[circuitName(c.View)] = c.Definitions
	}
	return nil
}

func (w *Writer) serialize(f *circuitFile, c Circuit) error {
	w.mu.Lock()
	f.packs = w.mu.images[c.Program]
	w.mu.Unlock()
	if err := f.serialize(w.fs, c); err != nil {
		return err
	}
	w.mu.Lock()
	w.mu.room -= int64(f.state.Len())
	isFull := w.mu.room < 0
	w.mu.Unlock()
	// Only a small state is written early, which frees its buffer. A large state (f.packs) is in its pack files already.
	if isFull && f.packs == nil {
		return f.finish(w.fs)
	}
	return nil
}

// Commit makes the checkpoint durable in the folder root, which must have no complete checkpoint at that Position.
func (w *Writer) Commit(root string, at log.Position) (*Checkpoint, error) {
	m := &manifest{Version: manifestVersion, Epoch: at.Epoch, Sequence: at.Sequence, Files: map[string]uint64{}, Definitions: w.mu.definitions,
		Time: w.now, Streams: w.streams, Progress: w.mu.progress}
	c := &Checkpoint{fs: w.fs, dir: w.fs.PathJoin(root, m.folder()), manifest: m}
	for _, f := range w.mu.files {
		if err := f.finish(w.fs); err != nil {
			return nil, err
		}
		name := w.fs.PathBase(f.path)
		m.Files[name] = f.sum
		c.files.Store(f.program, f.movedTo(w.fs.PathJoin(c.dir, name)))
	}
	// SaveImages may have saved state for a circuit that was replaced before Add was called for it. That state must be removed, because it may
	// contain the values of an erased key, and later checkpoints would keep them on disk by linking the file.
	for _, packs := range w.mu.images {
		if err := packs.discard(); err != nil {
			return nil, err
		}
	}
	if err := m.write(w.fs, w.dir); err != nil {
		return nil, err
	}
	// An incomplete checkpoint may have left a folder with the final name.
	if err := w.fs.RemoveAll(c.dir); err != nil {
		return nil, err
	}
	if err := w.fs.Rename(w.dir, c.dir); err != nil {
		return nil, err
	}
	if err := vfs.SyncDir(w.fs, root); err != nil {
		return nil, err
	}
	return c, nil
}

// Close removes the files of a checkpoint that was not committed. If that fails, the next start removes them.
func (w *Writer) Close() {
	for _, packs := range w.mu.images {
		_ = packs.discard()
	}
	for _, f := range w.mu.files {
		_ = f.packs.discard()
	}
	_ = w.fs.RemoveAll(w.dir)
}
