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
// the stored rows (changes.go), and need no undo records. Each segment has a file with this information.

// Append says that a range of a RelationChange's rows came with the append At. The range is from the previous Append's End up to End.
type Append struct {
	At  delta.Position
	End int
	// Time is when the append was committed, in Unix microseconds.
	Time int64
}

// run is a range of consecutive rows in a tail or segment that came with one append.
type run struct {
	at    delta.Position // zero if the rows were stored by a release that recorded no appends
	skip  int64          // the number of the append's rows that precede the run
	first uint32
	rows  uint32
}

// runBytes is the memory of a run.
const runBytes = 32

// History says how far back the changes of a relation without keys can be read.
type History struct {
	// Unplaced is the last append whose rows may lack their Position, because a release that did not record Positions stored them. Changes
	// can be read only after it.
	Unplaced delta.Position `json:"unplaced,omitzero"`
	// Expired is the last append of which rows have expired.
	Expired delta.Position `json:"expired,omitzero"`
	// LastExpiry is the Position of the last change that asked for rows to expire (RelationChange.Expire or Store.Trim). It is zero where
	// that is not recorded.
	LastExpiry delta.Position `json:"thinned,omitzero"`
	// Newest has the greatest times among the rows that have expired. If Untimed is set, it omits some of those rows.
	Newest  newestTimes `json:"newest,omitzero"`
	Untimed bool        `json:"untimed,omitempty"`
}

// hasUnknownTimes reports whether rows may have expired that Newest does not cover.
func (h History) hasUnknownTimes() bool {
	if h.Untimed {
		return true
	}
	mayHaveExpired := h.Expired != delta.Position{} || h.Unplaced != delta.Position{}
	return mayHaveExpired && h.Newest == nil
}

// NewestExpired returns the greatest timestamp or date in a column among the rows that have expired, or math.MinInt64.
// anyExpired reports whether any row may have expired, and complete whether the result covers all such rows.
func (h History) NewestExpired(column int) (newest int64, anyExpired, complete bool) {
	newest, ok := h.Newest[column]
	if !ok {
		newest = math.MinInt64
	}
	return newest, h.Newest != nil || h.hasUnknownTimes(), !h.hasUnknownTimes()
}

// MayHaveExpiredAfter reports whether rows may have expired that the relation had at a Position.
func (h History) MayHaveExpiredAfter(at delta.Position) bool {
	if h.LastExpiry.IsZero() {
		return h.Newest != nil || h.hasUnknownTimes()
	}
	return at.Less(h.LastExpiry)
}

// historyOf returns the History of a manifest's entry. An entry without a History was written by a release that recorded no appends.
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

// savedHistory is the relation's History for a manifest.
func (r *relation) savedHistory() *History {
	if r.keyed {
		return nil
	}
	return new(r.history)
}

// recordAppends records the appends of the rows of c, which are about to enter the tail, and returns the last append. skip is the number of the
// tick's rows that were added earlier.
func (t *tail) recordAppends(tick delta.Position, c *RelationChange, skip int64) delta.Position {
	first, appends := uint32(t.rows()), c.Appends
	if len(appends) <= 1 { // only a tick of one append comes in parts, or is cut short by a crash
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
	// Moved says that the runs are not in the order of their appends. Earlier releases did not set it.
	Moved bool `json:"moved,omitempty"`
}

// appendsHeader is the magic, the version and three zero bytes. Four varints follow for each run: its epoch, the difference of its sequence
// from the previous run's, its skip and its number of rows.
const appendsHeader = "MDBA\x01\x00\x00\x00"

// writeAppends writes the file that says which append brought each row of a flush's new segment.
func (s *Store) writeAppends(j *flushJob) error {
	g, file := j.segment, &appendsFile{First: delta.Position{Epoch: math.MaxUint32}}
	b, last := []byte(appendsHeader), uint64(0)
	for i := range j.sources {
		c := &j.sources[i]
		runs, err := s.runsOf(c)
		if err != nil {
			return err
		}
		for _, r := range liveRuns(runs, c.dead) {
			b = binary.AppendVarint(binary.AppendUvarint(b, uint64(r.at.Epoch)), int64(r.at.Sequence-last))
			b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.skip)), uint64(r.rows))
			last = r.at.Sequence
			if r.at.Less(file.First) {
				file.First = r.at
			}
			file.Moved = file.Moved || r.at.Less(file.Last)
			file.Last = maxPosition(file.Last, r.at)
		}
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
