package heap

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/vfs"
)

// A batch that is too large for memory bypasses Pebble's memtable: its keys are written as sstables, which Pebble then ingests. This file
// writes those sstables. It waits while the disk is full, because the changes are in the log already and must be applied.

const (
	// ingestFileBytes is the approximate size, in bytes of keys and values, of each file that is ingested for a spilled batch.
	ingestFileBytes = 64 << 20
	// writeBytes is the number of bytes that are buffered for each write to an sstable.
	writeBytes = 1 << 20
)

// sstableWriter writes ascending keys into sstables in the store's scratch directory. It starts a new file for each relation or index and for
// each keyspace. Its files therefore do not overlap the files that a Loader writes for the same batch, which Pebble ingests together with
// them.
type sstableWriter struct {
	store  *Store
	name   string
	paths  []string
	open   *sstable.Writer
	prefix []byte // the prefix that all keys of the open file share
	size   int
}

func (b *Batch) newSSTableWriter(name string) *sstableWriter {
	return &sstableWriter{store: b.store, name: b.store.opts.FS.PathJoin(b.scratchDir, name)}
}

// put sets a key, or deletes it.
func (w *sstableWriter) put(key, value []byte, set bool) error {
	if err := w.ensureFileFor(key); err != nil {
		return err
	}
	w.size += len(key) + len(value)
	if set {
		return w.open.Set(key, value)
	}
	return w.open.Delete(key)
}

func (w *sstableWriter) deleteRange(r span) error {
	if err := w.ensureFileFor(r.lo); err != nil {
		return err
	}
	return w.open.DeleteRange(r.lo, r.hi)
}

// ensureFileFor opens a new file unless key belongs in the open file.
func (w *sstableWriter) ensureFileFor(key []byte) error {
	if w.open != nil && w.size < ingestFileBytes && bytes.HasPrefix(key, w.prefix) {
		return nil
	}
	if err := w.close(); err != nil {
		return err
	}
	s, path := w.store, fmt.Sprint(w.name, "-", len(w.paths))
	f := &waitingFile{store: s}
	err := s.db.WaitForSpace(func() (err error) {
		f.file, err = s.db.WaitingFS().Create(path, vfs.WriteCategory)
		return err
	})
	if err != nil {
		return err
	}
	w.paths = append(w.paths, path)
	// Metadata keys have no relation id after their keyspace byte, so they all share one file.
	w.size, w.prefix = 0, []byte{spaceMeta}
	if key[0] != spaceMeta {
		w.prefix = bytes.Clone(key[:prefixSize])
	}
	o := s.pebbleOptions()
	o.FormatMajorVersion = lsm.Format
	o.EnsureDefaults()
	options := o.MakeWriterOptions(0, s.db.TableFormat())
	if key[0] == spaceUndo {
		options.FilterPolicy = nil // Undo records are read by range scans, which do not use a Bloom filter.
	}
	w.open = sstable.NewWriter(f, options)
	return nil
}

func (w *sstableWriter) close() error {
	if w.open == nil {
		return nil
	}
	err := w.open.Close()
	w.open = nil
	return err
}

// waitingFile is the file to which Pebble's sstable writer writes. When the disk is full, its writes wait for space instead of failing.
type waitingFile struct {
	store *Store
	file  vfs.File
	size  int64
	buf   []byte
}

func (f *waitingFile) Write(p []byte) error {
	if f.buf = append(f.buf, p...); len(f.buf) < writeBytes {
		return nil
	}
	return f.flush()
}

func (f *waitingFile) flush() error {
	return f.store.db.WaitForSpace(func() error {
		if _, err := f.file.WriteAt(f.buf, f.size); err != nil {
			return err
		}
		// The disk starts on these bytes now, so that the final sync has less to do.
		vfs.StartWriting(f.file, f.size, int64(len(f.buf)))
		f.size, f.buf = f.size+int64(len(f.buf)), f.buf[:0]
		return nil
	})
}

func (f *waitingFile) Finish() error { return errors.Join(f.flush(), f.file.Sync(), f.file.Close()) }

func (f *waitingFile) Abort() { _ = f.file.Close() }
