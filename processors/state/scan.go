package state

import (
	"iter"
	"slices"
)

// This file reads an ordered multiset that may be larger than memory. Runs of its entries may be on disk as pages, and the tree has one
// placeholder entry, called a stub, for each such page.

// Scan returns the keys of a multiset at or above from, in order, with their positive counts. Unlike AscendFrom it leaves the pages that it
// passes on disk, so the range may be larger than memory. Only the pages around from move into memory.
//
// A key is valid until the next one. During a scan the only other use of the multiset may be a Scan from nil.
func (o *Ordered) Scan(root uint32, from []byte) iter.Seq2[[]byte, int64] {
	return func(yield func([]byte, int64) bool) {
		o.OpenAround(root, from)
		s := scan{Ordered: o, yield: yield}
		s.forwards(root, from)
	}
}

// ScanBelow is Scan over the keys below a key, the greatest first.
func (o *Ordered) ScanBelow(root uint32, key []byte) iter.Seq2[[]byte, int64] {
	return func(yield func([]byte, int64) bool) {
		o.OpenAround(root, key)
		s := scan{Ordered: o, yield: yield, isBackwards: true}
		s.backwards(root, key)
	}
}

// scan is one run of Scan or ScanBelow. Its methods report whether the scan goes on.
type scan struct {
	*Ordered
	yield       func([]byte, int64) bool
	isBackwards bool
	key         []byte
}

func (s *scan) forwards(t uint32, from []byte) bool {
	for ; t != 0; t = s.nodes[t].right {
		if from != nil && s.compare(prefixOf(from), from, t) > 0 {
			continue
		}
		if !s.forwards(s.nodes[t].left, from) || !s.visitNode(t) {
			return false
		}
		from = nil
	}
	return true
}

func (s *scan) backwards(t uint32, below []byte) bool {
	for ; t != 0; t = s.nodes[t].left {
		if s.compare(prefixOf(below), below, t) <= 0 {
			continue
		}
		if !s.backwards(s.nodes[t].right, below) || !s.visitNode(t) {
			return false
		}
	}
	return true
}

func (s *scan) visitNode(n uint32) bool {
	s.key = s.AppendKey(s.key[:0], n)
	return s.visit(s.key, s.nodes[n].count)
}

// visit yields an entry, or all entries of its page if it is a stub.
func (s *scan) visit(key []byte, count int64) bool {
	if count >= stubsBelow || s.pages == nil { // It is not a stub.
		return count <= 0 || s.yield(key, count)
	}
	entries := make([][]byte, 0, 8*pageEntries)
	for rest := s.pages.read(count); len(rest) > 0; {
		entries = append(entries, rest)
		_, _, rest = decodeEntry(rest)
	}
	if s.isBackwards {
		slices.Reverse(entries)
	}
	for _, entry := range entries {
		count, key, _ := decodeEntry(entry)
		if !s.visit(key, count) {
			return false
		}
	}
	return true
}
