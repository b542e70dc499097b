package columnar

import (
	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/vfs"
)

// This file is the second step of a flush (flush.go), which writes the new files and holds no lock.

// write writes and syncs the files of all jobs. No manifest names them yet.
func (s *Store) write(jobs []*flushJob) error {
	for _, j := range jobs {
		if j.segment != nil {
			if err := s.writeSegment(j); err != nil {
				return err
			}
		}
		if j.deleted != nil {
			path := s.deletedPath(j.r.id, j.deleted.Number)
			f, err := createChecksumWriter(s.fs, path)
			if err != nil {
				return fileError("create", path, err)
			}
			err = writeDeleted(f, j.vectors)
			if j.deleted.fileSum, err = finishFile(f, err); err != nil {
				return fileError("write", path, err)
			}
		}
	}
	if len(jobs) > 0 {
		if err := vfs.SyncDir(s.fs, s.dir); err != nil {
			return fileError("sync", s.dir, err)
		}
	}
	return nil
}

// finishFile syncs and closes f. It returns err, the error of writing f, in preference to its own.
func finishFile(f *checksumWriter, err error) (fileSum, error) {
	sum, ferr := f.finish()
	if err == nil {
		err = ferr
	}
	return sum, err
}

func (s *Store) writeSegment(j *flushJob) error {
	g := j.segment
	// Merges soon read a table's segments again. The events of a stream that nobody scans may never be read.
	f, err := createFile(s.fs, g.path, j.r.keyed || j.r.scans.WantsCache())
	if err != nil {
		return fileError("create", g.path, err)
	}
	entries, err := s.writeRows(f, j)
	if g.data, err = finishFile(f, err); err != nil {
		return fileError("write", g.path, err)
	}
	g.verified.Store(true)
	j.r.scans.NoteWrite(g.data.Bytes)
	if !j.r.keyed {
		var live []run
		for i := range j.sources {
			runs, err := s.runsOf(&j.sources[i])
			if err != nil {
				return err
			}
			live = append(live, liveRuns(runs, j.sources[i].dead)...)
		}
		return s.writeAppends(g, live)
	}
	if f, err = createChecksumWriter(s.fs, g.keyPath); err != nil {
		return fileError("create", g.keyPath, err)
	}
	err = writeKeys(f, entries)
	sum, err := finishFile(f, err)
	if err != nil {
		return fileError("write", g.keyPath, err)
	}
	g.keys = &sum
	g.index, err = openKeys(s.fs, g.keyPath, g.rows)
	return err
}

// writeRows writes the live rows of the job's inputs to f as a Parquet file. For a keyed relation it returns the hash of each row's key with
// the row's new number, from which the key file is written.
func (s *Store) writeRows(f *checksumWriter, j *flushJob) (entries []keyEntry, err error) {
	w := newSegmentWriter(f, j.segment.schema)
	// One core stays free. Otherwise a transaction would wait up to 10 ms for a core at each step of its commit.
	if j.isLowPriority {
		w.cores--
	}
	w.maxGroupBytes = int64(s.opts.RelationTail)
	if j.r.keyed {
		entries = make([]keyEntry, 0, j.segment.rows)
	}
	p := newPadder(&s.opts, j.schema) // The padder fills in the columns that were added after the rows were stored.
	put := func(first int64, rec arrow.Record, dead *roaring.Bitmap) error {
		rec, err := dropDeadRows(rec, first, dead)
		if err != nil {
			return err
		}
		return p.pad(unpaddedOf(rec), w.write)
	}
	for i := range j.sources {
		c := &j.sources[i]
		c.base = w.rows
		if c.liveRows() == 0 {
			continue
		}
		if c.tail != nil {
			first := int64(0)
			for _, rec := range c.tail.sealed {
				if err := put(first, rec, c.dead); err != nil {
					return nil, err
				}
				first += rec.NumRows()
			}
			for row, h := range c.tail.hashes {
				if c.dead == nil || !c.dead.Contains(uint32(row)) {
					entries = append(entries, keyEntry{h, c.newRowNumber(uint32(row))})
				}
			}
			continue
		}
		err := s.readSegment(c.segment.segment, columnIndexes(c.segment.schema), func(first int64, rec arrow.Record) error {
			return put(first, rec, c.dead)
		})
		if err != nil {
			return nil, err
		}
		for k := range c.segment.index.len() { // index is the segment's key file. Its length is 0 in a relation without keys.
			if e := c.segment.index.at(k); c.dead == nil || !c.dead.Contains(e.row) {
				entries = append(entries, keyEntry{e.hash, c.newRowNumber(e.row)})
			}
		}
	}
	return entries, w.close()
}

func columnIndexes(s *arrow.Schema) []int {
	columns := make([]int, s.NumFields())
	for i := range columns {
		columns[i] = i
	}
	return columns
}

// readSegment verifies the checksum of a segment, and then reads it.
func (s *Store) readSegment(g *segment, columns []int, fn func(first int64, rec arrow.Record) error) error {
	if err := s.verify(g); err != nil {
		return err
	}
	r, err := openSegment(s.fs, g.path, g.data.Bytes, g.schema)
	if err != nil {
		return s.noteDamage(g, err)
	}
	defer r.close()
	return r.read(columns, fn)
}
