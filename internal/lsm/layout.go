package lsm

import (
	"bytes"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Layout describes the keys of a Map that is written in ascending runs. The keys with the same first Section bytes form a section, and the
// keys within it that are read together form a group.
type Layout struct {
	// Section is the number of leading bytes that the keys of one file share. A file that spanned two sections would overlap all later
	// files of the first.
	Section int
	// Group returns the length of the prefix that a key shares with the keys that are read together with it, or 0 if it has none. It must
	// look at no byte after that prefix. Bloom filters hold these prefixes, so its result for a stored key must never change.
	Group func(key []byte) int
}

func (l *Layout) configure(o *pebble.Options) {
	o.Comparer = new(*pebble.DefaultComparer)
	o.Comparer.Split = func(key []byte) int { return len(l.prefixOf(key)) }
	o.Experimental.SpanPolicyFunc = func(key []byte) (pebble.SpanPolicy, []byte, error) {
		return pebble.SpanPolicy{DisableValueSeparationBySuffix: true}, appendEnd(nil, l.sectionOf(key)), nil
	}
}

// sectionOf returns the bytes of a key that name its section.
func (l *Layout) sectionOf(key []byte) []byte { return key[:min(l.Section, len(key))] }

// prefixOf returns what Bloom filters hold of a key: the prefix of its group, or else the whole key.
func (l *Layout) prefixOf(key []byte) []byte {
	if n := l.Group(key); n > 0 {
		return key[:n]
	}
	return key
}

// areGroups reports whether each range has exactly the keys of one group. It is false for a nil Layout.
func (l *Layout) areGroups(ranges [][2][]byte) bool {
	var end []byte
	return l != nil && !slices.ContainsFunc(ranges, func(r [2][]byte) bool {
		end = appendEnd(end[:0], r[0])
		return len(r[0]) == 0 || l.Group(r[0]) != len(r[0]) || !bytes.Equal(end, r[1])
	})
}

// appendEnd appends the least key above all that begin with a prefix, if there is one.
func appendEnd(dst, prefix []byte) []byte {
	for n, last := range slices.Backward(prefix) {
		if last < 0xff {
			return append(append(dst, prefix[:n]...), last+1)
		}
	}
	return dst
}
