package journal

import (
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
)

// Raft reads old entries by index, to send them to members that lag. This file is the sparse in-memory index for that: an anchor gives the
// file offset of an entry, and a reader scans forward from the nearest one. A checkpoint saves the anchors as an outline.

// anchorDistance bounds how far a read searches for its first entry. A GiB of entries has 2,048 anchors.
const anchorDistance = 512 << 10

// anchor says where an entry begins. The entries up to the next anchor follow it in the same file and have the same term.
type anchor struct {
	EntryID
	file   uint64
	offset int64
}

// covers reports whether the later entry at next can be found by a scan from a, and so needs no anchor of its own.
func (a anchor) covers(next anchor) bool {
	return a.Term == next.Term && a.file == next.file && next.offset-a.offset < anchorDistance
}

// entryEnd is the compact form of the Place after an entry: its offset in units of alignment, and its CRC. The sparse index (anchors)
// supplies the file.
type entryEnd struct{ offset, chain uint32 }

// locations finds the entries of a Log by index.
type locations struct {
	base      EntryID // the entry before the first anchor
	anchors   []anchor
	last      uint64     // the index of the last entry
	start     Place      // where recovery starts: after the last entry that a checkpoint has
	entryEnds []entryEnd // of the entries from start.Index on
}

// add notes the entry that ends at a place, and forgets those that it replaces.
func (l *locations) add(h entryHeader, end Place) {
	replaces := h.index <= l.last
	if replaces {
		i, _ := slices.BinarySearchFunc(l.anchors, h.index, byIndex)
		l.anchors, l.entryEnds = l.anchors[:i], l.entryEnds[:h.index-l.start.Index]
	}
	a := anchor{EntryID{h.index, h.term}, end.File, end.Offset - h.alignedSize()}
	if replaces || len(l.anchors) == 0 || !l.anchors[len(l.anchors)-1].covers(a) {
		l.anchors = append(l.anchors, a)
	}
	l.last = h.index
	l.entryEnds = append(l.entryEnds, entryEnd{uint32(end.Offset / alignment), end.Chain})
}

// find returns the index of the last anchor at or before an entry, or -1 for an entry that is no longer readable.
func (l *locations) find(index uint64) int {
	i, _ := slices.BinarySearchFunc(l.anchors, index+1, byIndex)
	return i - 1
}

func (l *locations) term(index uint64) uint64 {
	if i := l.find(index); i >= 0 {
		return l.anchors[i].Term
	}
	return l.base.Term
}

// placeAfter returns the place after an entry, which must not end before start.
func (l *locations) placeAfter(index uint64) Place {
	if index+1 == l.start.Index {
		return l.start
	}
	e := l.entryEnds[index-l.start.Index]
	return Place{l.anchors[l.find(index)].file, int64(e.offset) * alignment, index + 1, e.chain}
}

// advance moves start to the place after an entry. It never moves it back.
func (l *locations) advance(index uint64) {
	if index >= l.start.Index {
		l.start, l.entryEnds = l.placeAfter(index), slices.Clone(l.entryEnds[index+1-l.start.Index:])
	}
}

// dropBefore forgets the entries of all files before the given one.
func (l *locations) dropBefore(file uint64) {
	for len(l.anchors) > 0 && l.anchors[0].file < file {
		l.base = EntryID{l.last, l.anchors[0].Term}
		if l.anchors = l.anchors[1:]; len(l.anchors) > 0 {
			l.base.Index = l.anchors[0].Index - 1
		}
	}
}

// encodeOutline encodes the sparse index up to an entry, for a checkpoint.
func (l *locations) encodeOutline(index uint64) []byte {
	p := binary.AppendUvarint(binary.AppendUvarint(nil, l.base.Index), l.base.Term)
	for _, a := range l.anchors[:l.find(index)+1] {
		for _, n := range [...]uint64{a.Index, a.Term, a.file, uint64(a.offset)} {
			p = binary.AppendUvarint(p, n)
		}
	}
	return p
}

// restore resets l to a checkpoint. Its outline has two numbers for base, and then four for each anchor.
func (l *locations) restore(from Start) error {
	*l = locations{base: from.EntryID, last: from.Index, start: from.Place}
	l.start.Index = from.Index + 1
	if len(from.Outline) == 0 {
		return nil
	}
	var numbers []uint64
	p := from.Outline
	for {
		n, size := binary.Uvarint(p)
		if size <= 0 {
			break
		}
		numbers = append(numbers, n)
		p = p[size:]
	}
	if len(p) > 0 || len(numbers)%4 != 2 {
		return errs.New(errs.Corrupt, "the checkpoint's outline of the journal is damaged")
	}
	l.base = EntryID{numbers[0], numbers[1]}
	for n := range slices.Chunk(numbers[2:], 4) {
		l.anchors = append(l.anchors, anchor{EntryID{n[0], n[1]}, n[2], int64(n[3])})
	}
	return nil
}
