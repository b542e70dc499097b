package lsm

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
)

// A run is a batch of a Map whose keys ascend, or descend. A long run becomes a file without passing the memtable. Pebble puts that file as
// deep as the other files allow, so keys that follow time or a counter are never compacted.

// run describes the batch of a Map. The zero run is that of a Map that writes no runs.
type run struct {
	section int
	writer  sstable.WriterOptions
	// last is the batch's last key, and isBroken says that the batch is no run.
	last     []byte
	isBroken bool
	// direction is 1 if the keys ascend, -1 if they descend, and 0 before the second key.
	direction int
	// ingested is closed when the previous run is in the database. It is nil once that is known.
	ingested <-chan struct{}
}

// accepts reports whether the batch is still a run with a further key.
func (r *run) accepts(key []byte) bool {
	if r.isBroken || r.section == 0 || len(key) < r.section {
		return false
	}
	if len(r.last) == 0 {
		return true
	}
	order := bytes.Compare(key, r.last)
	return bytes.HasPrefix(key, r.last[:r.section]) && order != 0 && order != -r.direction
}

// extend notes a key that the run accepts.
func (r *run) extend(key []byte) {
	if r.direction == 0 && len(r.last) > 0 {
		r.direction = bytes.Compare(key, r.last)
	}
	r.last = append(r.last[:0], key...)
}

// reset describes an empty batch.
func (r *run) reset() {
	r.last, r.direction, r.isBroken = r.last[:0], 0, false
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
		m.run.extend(key)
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
	defer func() { err = errors.Join(err, w.Close()) }()
	type entry struct {
		key   pebble.InternalKey
		value []byte
	}
	var descending []entry
	for entries := m.out.Reader(); len(entries) > 0; {
		kind, key, value, _, err := entries.Next()
		if err != nil {
			return err
		}
		e := entry{pebble.MakeInternalKey(key, 0, kind), value}
		if m.run.direction < 0 {
			descending = append(descending, e)
		} else if err := w.Add(e.key, e.value, false); err != nil {
			return err
		}
	}
	for _, e := range slices.Backward(descending) {
		if err := w.Add(e.key, e.value, false); err != nil {
			return err
		}
	}
	return nil
}
