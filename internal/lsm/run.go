package lsm

import (
	"bytes"
	"context"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// A run is a batch of a Map whose keys ascend. A long run becomes a file without passing the memtable. Pebble puts that file as deep as the
// other files allow, so keys that ascend with time are never compacted.

// run tracks whether the uncommitted batch of a Map is a run. All keys of a run also share their first section bytes. If section is 0, the
// Map writes no runs.
type run struct {
	section int
	writer  sstable.WriterOptions
	// last is the batch's last key, and isBroken says that the batch is no run.
	last     []byte
	isBroken bool
	// ingested is closed when the previous run is in the database. It is nil once that is known.
	ingested <-chan struct{}
}

// accepts reports whether the batch is still a run with a further key.
func (r *run) accepts(key []byte) bool {
	if r.isBroken || r.section == 0 || len(key) < r.section {
		return false
	}
	return len(r.last) == 0 || bytes.HasPrefix(key, r.last[:r.section]) && bytes.Compare(r.last, key) < 0
}

// runSize is the size at which a run ends.
func (m *Map) runSize() int { return min(2*m.memTable, 8<<20) * 7 / 8 }

func (m *Map) hasLongRun() bool {
	return !m.run.isBroken && m.out.Len() >= min(m.memTable, m.runSize())/4
}

// prepare precedes the write of a key, or of a range for nil. It commits a long run that the write would break. The write must follow
// even after an error.
func (m *Map) prepare(key []byte) (err error) {
	if !m.run.accepts(key) {
		if m.hasLongRun() {
			err = m.commitBatch()
		}
		m.run.isBroken = !m.run.accepts(key)
	}
	if !m.run.isBroken {
		m.run.last = append(m.run.last[:0], key...)
	}
	return err
}

// ingestRun begins to add the batch to the database as a file.
func (m *Map) ingestRun() error {
	// Pebble would queue the file behind the memtable, and on a full disk nothing would bound that queue.
	if m.unflushed > 0 {
		if err := m.db.Flush(); err != nil {
			return err
		}
		m.unflushed = 0
	}
	path := m.fs.PathJoin(m.dir, "run")
	if err := m.writeRun(path); err != nil {
		_ = m.fs.Remove(path) // Close removes what stays.
		return err
	}
	done := make(chan struct{})
	m.run.ingested = done
	// Pebble waits for space in its manifest, and the caller must be able to give up.
	go func() {
		defer close(done)
		ingest := func() error { return m.db.Ingest(context.Background(), []string{path}) }
		if err := errs.Guard(func() error { return m.db.WaitForSpace(ingest) }); err != nil {
			logger{m.db}.Fatalf("%v", Readable(err))
		}
	}()
	return nil
}

// awaitRun waits until readers see the last run.
func (m *Map) awaitRun() error {
	if m.run.ingested == nil {
		return nil
	}
	err := m.db.await(m.run.ingested)
	if err == nil {
		m.run.ingested = nil
	}
	return mapError(err)
}

func (m *Map) writeRun(path string) (err error) {
	f, err := withBuffer(m.fs.Create(path, vfs.WriteCategory))
	if err != nil {
		return err
	}
	w := sstable.NewRawWriter(objstorageprovider.NewFileWritable(f), m.run.writer)
	defer func() {
		if unclosed := w.Close(); err == nil { // Close repeats the error of a write.
			err = unclosed
		}
	}()
	for entries := m.out.Reader(); ; {
		kind, key, value, ok, err := entries.Next()
		if !ok {
			return err
		}
		if err := w.Add(pebble.MakeInternalKey(key, 0, kind), value, false); err != nil {
			return err
		}
	}
}
