package columnar

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
)

// A relation without keys, such as a stream, records which append brought each row. Its changes between two Positions can then be read from
// the stored rows (changes.go), and need no undo records. The record is a list of runs, each a range of rows from one append. Unflushed rows
// (a tail) have their runs in memory, and each Parquet segment has its runs in a file of its own. This file builds, writes and reads those
// lists. It also defines History, which says how far back the changes are complete.

// Append says which rows of a RelationChange came with the append at the Position At. They are the rows from the End of the previous Append
// in the list up to, but not including, End.
type Append struct {
	At  delta.Position
	End int
	// Time is when the append was committed, in Unix microseconds.
	Time int64
}

// run is a range of consecutive rows in a tail or segment that came with one append.
type run struct {
	at    delta.Position // zero if the rows were stored by a release that recorded no appends
	skip  int64          // the Origin.Index of the run's first row, which is usually the number of the append's earlier rows
	first uint32
	rows  uint32
}

// runBytes is the size of a run struct in memory.
const runBytes = 32

// History says what a relation without keys no longer knows about its past. The zero History means that nothing is missing. The fields answer
// three separate questions:
//   - Which changes can be read? Only those after both Unplaced and Expired.
//   - May rows have expired since a given Position? LastExpiry answers that (MayHaveExpiredAfter).
//   - How recent were the expired rows? Newest answers that, and Untimed says whether the answer is incomplete (NewestExpired).
//
// Earlier releases recorded less, so a zero LastExpiry or a nil Newest alone does not prove that no row has expired.
type History struct {
	// Unplaced is the Position up to which rows may have been stored without the Position of their append, as earlier releases stored them.
	// Changes can be read only after it. It is zero if the relation has always recorded its appends.
	Unplaced delta.Position `json:"unplaced,omitzero"`
	// Expired is the Position of the newest append that has lost rows to expiry. It is zero if no such append is known.
	Expired delta.Position `json:"expired,omitzero"`
	// LastExpiry is the Position at which rows were last told to expire, by RelationChange.Expire or Store.Trim. It is zero if that has never
	// happened, or has happened only under a release that did not record it.
	LastExpiry delta.Position `json:"thinned,omitzero"`
	// Newest has the greatest value of each timestamp or date column among the expired rows. It is nil until the first expiry that records
	// such values. Untimed is set if some rows may have expired without being counted in Newest.
	Newest  newestTimes `json:"newest,omitzero"`
	Untimed bool        `json:"untimed,omitempty"`
	// Rewritten is the Position of the last Store.Replace. A flush may save the new rows before that tick is complete.
	Rewritten delta.Position `json:"rewritten,omitzero"`
}

// hasUnknownTimes reports whether rows may have expired whose timestamps and dates are missing from Newest.
func (h History) hasUnknownTimes() bool {
	if h.Untimed {
		return true
	}
	// Untimed is set only when Newest is updated, so the other fields decide while Newest is nil. A release that recorded no appends
	// (Unplaced) may have expired rows without leaving any record.
	mayHaveExpired := h.Expired != delta.Position{} || h.Unplaced != delta.Position{}
	return mayHaveExpired && h.Newest == nil
}

// NewestExpired returns the greatest timestamp or date that the expired rows had in a column, or math.MinInt64 if none is known. anyExpired
// reports whether any row may have expired. complete reports whether newest takes all expired rows into account.
func (h History) NewestExpired(column int) (newest int64, anyExpired, complete bool) {
	newest, ok := h.Newest[column]
	if !ok {
		newest = math.MinInt64
	}
	return newest, h.Newest != nil || h.hasUnknownTimes(), !h.hasUnknownTimes()
}

// MayHaveExpiredAfter reports whether rows that the relation had at the given Position may have expired since.
func (h History) MayHaveExpiredAfter(at delta.Position) bool {
	// Without the Position of the last expiry, any expired row may have expired after at.
	if h.LastExpiry.IsZero() {
		return h.Newest != nil || h.hasUnknownTimes()
	}
	return at.Less(h.LastExpiry)
}

// historyOf returns the History of a relation's entry in the manifest. An entry without a History was written by a release that did not
// record which append brought each row, so all rows of the entry count as lacking their Position (History.Unplaced).
func historyOf(m *manifestRelation) History {
	if m.History != nil {
		return *m.History
	}
	h := History{Unplaced: m.Position}
	if m.Unfinished > 0 {
		h.Unplaced.Sequence++ // The entry also has some rows of the next append.
	}
	return h
}

// savedHistory returns a copy of the relation's History for the manifest, or nil for a keyed relation, which has no History.
func (r *relation) savedHistory() *History {
	if r.keyed {
		return nil
	}
	return new(r.history)
}

// recordAppends records which append brought each row of c, and returns the Position of the last of those appends. It must be called before
// the rows are added to the tail. If c lists no appends, all rows belong to the append at tick.
//
// skip is the Origin.Index of the first row. For a stream it is the number of rows that earlier parts of the same append have added, and so
// it is 0 if c has several appends. For an append-only view it is the number of all earlier rows.
func (t *tail) recordAppends(tick delta.Position, c *RelationChange, skip int64) delta.Position {
	first, appends := uint32(t.rows()), c.Appends
	// A single append may be applied in parts, or lose its first rows here because they were stored before a crash. Its Append.End then does
	// not match c.Rows, so the count of rows comes from the record. Neither happens to a change with several appends.
	if len(appends) <= 1 {
		if len(appends) == 1 {
			tick = appends[0].At
		}
		appends = []Append{{At: tick, End: int(c.Rows.NumRows())}}
	}
	from := 0
	for _, a := range appends {
		t.runs = append(t.runs, run{at: a.At, skip: skip, first: first + uint32(from), rows: uint32(a.End - from)})
		from = a.End
	}
	t.memory += int64(len(appends)) * runBytes
	return appends[len(appends)-1].At
}

// appendsFile is the manifest's entry for the file with a segment's runs, which are the ranges of rows that each came with one append.
// First and Last are the lowest and highest Position of the runs.
type appendsFile struct {
	fileSum
	First delta.Position `json:"first,omitzero"`
	Last  delta.Position `json:"last,omitzero"`
	// Moved is set if the segment's rows are not in the order of their appends. Earlier releases did not set it.
	Moved bool `json:"moved,omitempty"`
}

// appendsHeader begins the file that lists a segment's runs, which are the ranges of rows that each came with one append. It consists of a
// magic string, the format version and three zero bytes. Four varints follow for each run: the epoch of its Position, the difference between
// its sequence number and that of the previous run, run.skip, and the number of rows.
const appendsHeader = "MDBA\x01\x00\x00\x00"

// writeAppends writes the file that says which append brought each row of a new segment.
func (s *Store) writeAppends(g *segment, runs []run) error {
	// First starts above every real Position, so that the loop can lower it to the minimum.
	file := &appendsFile{First: delta.Position{Epoch: math.MaxUint32}}
	b, last := []byte(appendsHeader), uint64(0)
	for _, r := range runs {
		b = binary.AppendVarint(binary.AppendUvarint(b, uint64(r.at.Epoch)), int64(r.at.Sequence-last))
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.skip)), uint64(r.rows))
		last = r.at.Sequence
		if r.at.Less(file.First) {
			file.First = r.at
		}
		file.Moved = file.Moved || r.at.Less(file.Last)
		file.Last = maxPosition(file.Last, r.at)
	}
	f, err := createChecksumWriter(s.fs, g.appendsPath)
	if err != nil {
		return fileError("create", g.appendsPath, err)
	}
	_, err = f.Write(b)
	if file.fileSum, err = finishFile(f, err); err != nil {
		return fileError("write", g.appendsPath, err)
	}
	g.appends = file
	return nil
}

func (s *Store) runsOf(c *flushInput) ([]run, error) {
	if c.tail != nil {
		return c.tail.runs, nil
	}
	return s.readAppends(c.segment.segment)
}

// readAppends returns the ranges of a segment's rows that each came with one append, in the order of its rows. Errors: Corrupt with the
// path, Unavailable while the process is out of file descriptors.
func (s *Store) readAppends(g *segment) ([]run, error) {
	// A segment from an earlier release has no such file. All its rows form one run with the zero Position.
	if g.appends == nil {
		return []run{{rows: uint32(g.rows)}}, nil
	}
	f, err := s.fs.Open(g.appendsPath)
	if err != nil {
		return nil, damageError(g.appendsPath, err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, g.appends.Bytes+1))
	if err == nil && (int64(len(b)) != g.appends.Bytes || xxh3.Hash(b) != g.appends.XXH3) {
		err = errors.New("its checksum is not the manifest's")
	}
	var runs []run
	if err == nil {
		runs, err = decodeAppends(b, g.rows)
	}
	if err != nil {
		return nil, damageError(g.appendsPath, err)
	}
	return runs, nil
}

func decodeAppends(b []byte, rows int64) (runs []run, err error) {
	b, ok := bytes.CutPrefix(b, []byte(appendsHeader))
	if !ok {
		return nil, errors.New("it is not a list of appends of version 1")
	}
	in, first, sequence := bytes.NewReader(b), uint64(0), uint64(0)
	for in.Len() > 0 {
		epoch, err1 := binary.ReadUvarint(in)
		step, err2 := binary.ReadVarint(in)
		skip, err3 := binary.ReadUvarint(in)
		n, err4 := binary.ReadUvarint(in)
		if errors.Join(err1, err2, err3, err4) != nil || n > uint64(rows)-first {
			return nil, errors.New("a run is invalid")
		}
		sequence += uint64(step)
		runs = append(runs, run{delta.Position{Epoch: uint32(epoch), Sequence: sequence}, int64(skip), uint32(first), uint32(n)})
		first += n
	}
	if first != uint64(rows) {
		return nil, errors.New("its runs do not cover the segment")
	}
	return runs, nil
}

func maxPosition(a, b delta.Position) delta.Position {
	if a.Less(b) {
		return b
	}
	return a
}
