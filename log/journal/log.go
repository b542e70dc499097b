package journal

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// This file stores a cluster member's Raft log and votes in the journal's append-only files. Where Raft would truncate its log, the new
// entry is simply appended, and replaces all entries from its index on. A sparse index in memory (locations) finds entries for members that
// lag. After a checkpoint the older files are released, which means that recovery does not need them.

// EntryID identifies an entry of a Log in a whole cluster.
type EntryID struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Record is an entry of a Log that has an index.
type Record struct {
	EntryID
	Kind    Kind
	Payload []byte
}

// Vote is a member's term, and the member that it has voted for in that term, or 0 if it has not voted.
type Vote struct {
	Term uint64 `json:"term"`
	For  uint64 `json:"for"`
}

// Later returns the later one of two votes of a member.
func (v Vote) Later(w Vote) Vote {
	if w.Term > v.Term || w.Term == v.Term && w.For != 0 {
		return w
	}
	return v
}

// Start is where the recovery of a Log begins: after a committed entry.
type Start struct {
	EntryID
	// Place is the place after the entry. File 0 stands for a journal that begins with the next entry.
	Place Place
	// Outline says where earlier entries are stored, so that they stay readable without a scan of their files.
	Outline []byte
}

// Log is the journal of a member of a cluster, and so Raft's durable log. Only one goroutine at a time may call Append, Vote, Mark, Sync,
// Recovered, End and Close. The other methods may run concurrently with those.
type Log struct {
	journal   *Journal
	keepFiles uint64 // how many files that recovery no longer needs stay readable
	vote      Vote
	commit    uint64

	mu struct {
		sync.Mutex
		locations
		holds []uint64 // the file of each Hold
	}
}

// OpenLog recovers a Log as Open does a Journal. Of the files that recovery no longer needs, the newest keep bytes stay readable for
// members that lag.
func OpenLog(opts Options, from Start, keep limit.Bytes) (*Log, error) {
	l := &Log{commit: from.Index}
	if err := l.mu.restore(from); err != nil {
		return nil, err
	}
	opts.FirstIndex = from.Index + 1
	j, err := openFiles(opts, from.Place, l.recoverEntry)
	if err != nil {
		return nil, err
	}
	if j.end.Index != l.mu.last+1 {
		j.Close()
		return nil, errs.New(errs.Corrupt, "the journal in %s continues at entry %d, and its checkpoint at %d", opts.Dir, j.end.Index, l.mu.last+1)
	}
	if from.Place.File == 0 {
		l.mu.start = Place{File: j.mu.first, Offset: fileHeaderSize, Index: from.Index + 1}
	}
	l.journal, l.keepFiles = j, uint64((keep+j.opts.FileSize-1)/j.opts.FileSize)
	l.mu.dropBefore(j.reclaim(l.keepFiles))
	return l, nil
}

func (l *Log) recoverEntry(h entryHeader, payload []byte, end Place) error {
	isPlainEntry := h.kind == 0
	hasInvalidIndex := h.takesIndex() && (h.index <= l.commit || h.index > l.mu.last+1)
	isMalformedVote := h.kind == kindVote && len(payload) != 8
	switch {
	case isPlainEntry, hasInvalidIndex, isMalformedVote, h.commit >= h.nextIndex():
		return errs.New(errs.Corrupt, "the entry %d before byte %d of journal file %016x does not continue the replicated log", h.index, end.Offset, end.File)
	case h.kind == kindVote:
		l.vote = l.vote.Later(Vote{h.term, binary.BigEndian.Uint64(payload)})
	case h.takesIndex():
		l.mu.add(h, end)
	}
	l.commit = max(l.commit, h.commit)
	return nil
}

// Recovered returns the last vote after the Start, and the highest index that is known to be committed.
func (l *Log) Recovered() (Vote, uint64) { return l.vote, l.commit }

// End is the place after the last written entry.
func (l *Log) End() Place { return l.journal.end }

// Append writes a record, which replaces any with the same or a higher index. It also records that the entries up to commit are committed,
// but none after the record itself. After an error the Log is unchanged.
func (l *Log) Append(r Record, commit uint64) error {
	if r.Index <= l.commit || r.Index > l.journal.end.Index {
		return errs.New(errs.Internal, "journal entry %d is outside %d to %d", r.Index, l.commit+1, l.journal.end.Index)
	}
	h := entryHeader{kind: r.Kind, length: uint32(len(r.Payload)), term: r.Term, index: r.Index}
	if err := l.write(h, r.Payload, commit); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.add(h, l.journal.end)
	return nil
}

// Vote writes a vote.
func (l *Log) Vote(v Vote) error {
	return l.write(entryHeader{kind: kindVote, length: 8, term: v.Term, index: l.journal.end.Index}, binary.BigEndian.AppendUint64(nil, v.For), 0)
}

// Mark writes an empty entry that records how far the journal is synced, and that the written entries up to commit are committed.
func (l *Log) Mark(commit uint64) error {
	return l.write(entryHeader{kind: kindMark, index: l.journal.end.Index}, nil, commit)
}

func (l *Log) write(h entryHeader, payload []byte, commit uint64) error {
	h.commit = max(l.commit, min(commit, h.nextIndex()-1))
	err := l.journal.write(h, slices.Values([][]byte{make([]byte, replicatedHeaderSize), payload}))
	if err == nil {
		l.commit = h.commit
	}
	return err
}

// Sync is Journal.Sync.
func (l *Log) Sync() error { return l.journal.Sync() }

// Close is Journal.Close.
func (l *Log) Close() error { return l.journal.Close() }

// Bounds returns the entry before the first that can be read, and the index of the last.
func (l *Log) Bounds() (base EntryID, last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.base, l.mu.last
}

// Terms returns the entry before the first that can be read, followed by the first entry of each later term.
func (l *Log) Terms() []EntryID {
	l.mu.Lock()
	defer l.mu.Unlock()
	terms := []EntryID{l.mu.base}
	for _, a := range l.mu.anchors {
		if a.Term != terms[len(terms)-1].Term {
			terms = append(terms, a.EntryID)
		}
	}
	return terms
}

// StartAfter returns the Start after a committed entry. The index must not be below that of the last Release.
func (l *Log) StartAfter(index uint64) Start {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Start{EntryID: EntryID{index, l.mu.term(index)}, Place: l.mu.placeAfter(index), Outline: l.mu.encodeOutline(index)}
}

// Release says that recovery will start after the entry with this index. The newest of the earlier files stay readable for members that lag,
// and so do those that a Hold needs. The others are kept for recycling, or removed by the returned functions.
func (l *Log) Release(index uint64) (remove []func() error) {
	return l.journal.Release(Place{File: l.advanceStart(index, l.keepFiles)})
}

// Shed removes the files that neither recovery nor a Hold needs, to make room on a full disk.
func (l *Log) Shed() (remove []func() error) {
	const noEntry, keptFiles, spares = 0, 0, 0
	return l.journal.release(l.advanceStart(noEntry, keptFiles), spares)
}

// advanceStart moves the start of recovery after an entry, but never back. It returns the oldest file that stays readable: up to keep files
// before that start, or an older file that a Hold needs.
func (l *Log) advanceStart(index, keep uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.advance(index)
	if retired := l.journal.retired.Load(); 0 < retired && retired < l.mu.start.File {
		keep = min(keep, l.mu.start.File-retired-1) // The files up to retired have erased data, and are not kept for members.
	}
	oldest := slices.Min(append([]uint64{l.mu.start.File - min(keep, l.mu.start.File)}, l.mu.holds...))
	l.mu.dropBefore(oldest)
	return oldest
}

// Hold keeps the entries after the last released one readable until release is called.
func (l *Log) Hold() (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	file := l.mu.start.File
	l.mu.holds = append(l.mu.holds, file)
	return sync.OnceFunc(func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.mu.holds, file)
		l.mu.holds = slices.Delete(l.mu.holds, i, i+1)
	})
}

// Held reports whether there is a Hold.
func (l *Log) Held() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.mu.holds) > 0
}

func byIndex(a anchor, index uint64) int { return cmp.Compare(a.Index, index) }
