package spill

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/limit"
)

// These are the memory of an entry in addition to its bytes: its pairRef, and its slot in the hash table.
const (
	refBytes  = 16
	hashBytes = 32
)

// buffer holds the newest entries of a Sorter in memory. Their keys and values are packed into pairs, and sorting moves only refs.
type buffer struct {
	pairs  []byte
	refs   []pairRef
	sorted bool // refs are in the order of their keys
	// byHash maps the hash of a key to its offset in pairs. A collision takes the next free hash value. It is nil unless the Sorter is
	// searchable.
	byHash map[uint64]int
}

// pairRef refers to a key and its value by their offset in pairs. During a sort, word has the eight bytes of the key that are compared.
type pairRef struct {
	word uint64
	at   int
}

func appendPair(b, key, value []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(key)))
	b = binary.AppendUvarint(b, uint64(len(value)))
	return append(append(b, key...), value...)
}

// cutPair reads the first pair of b, which appendPair has written.
func cutPair(b []byte) (key, value, rest []byte) {
	k, n := binary.Uvarint(b)
	v, m := binary.Uvarint(b[n:])
	b = b[n+m:]
	return b[:k:k], b[k : k+v : k+v], b[k+v:]
}

// used returns the size of the entries, and held the memory that is allocated for them.
func (b *buffer) used() limit.Bytes {
	return limit.Bytes(len(b.pairs) + refBytes*len(b.refs) + hashBytes*len(b.byHash))
}

func (b *buffer) held() limit.Bytes {
	return limit.Bytes(cap(b.pairs) + refBytes*cap(b.refs) + hashBytes*len(b.byHash))
}

// grownSize returns the capacity that pairs needs for an entry of some size. It doubles, but not beyond most, because append's smaller steps
// would copy a large slice five times over.
func (b *buffer) grownSize(entry, most int) int {
	if len(b.pairs)+entry+2*binary.MaxVarintLen32 <= cap(b.pairs) {
		return cap(b.pairs)
	}
	return max(cap(b.pairs), min(2*len(b.pairs), most))
}

// expected returns what held will be after two more entries of the average size.
func (b *buffer) expected(most int) limit.Bytes {
	average := len(b.pairs) / max(len(b.refs), 1)
	return b.held() + limit.Bytes(b.grownSize(2*average, most)-cap(b.pairs))
}

// add copies an entry.
func (b *buffer) add(key, value []byte, most int) {
	at := len(b.pairs)
	if size := b.grownSize(len(key)+len(value), most); size > cap(b.pairs) {
		b.pairs = append(make([]byte, 0, size), b.pairs...) // slices.Grow may allocate a quarter more.
	}
	if n := len(b.refs); n == cap(b.refs) {
		b.refs = slices.Grow(b.refs, n)
	}
	b.pairs, b.refs, b.sorted = appendPair(b.pairs, key, value), append(b.refs, pairRef{at: at}), false
}

// find returns the value of a key. If there is none, free is the hash value under which to insert the key into byHash.
func (b *buffer) find(key []byte, hash uint64) (value []byte, free uint64) {
	for h := hash; ; h++ {
		at, taken := b.byHash[h]
		if !taken {
			return nil, h
		}
		if k, v, _ := cutPair(b.pairs[at:]); bytes.Equal(k, key) {
			return v, 0
		}
	}
}

func (b *buffer) reset() {
	b.pairs, b.refs = b.pairs[:0], b.refs[:0]
	clear(b.byHash)
}

func (b *buffer) key(r pairRef) []byte {
	key, _, _ := cutPair(b.pairs[r.at:])
	return key
}

// cursor returns, in order, the entries whose keys have a prefix, and strips the prefix.
func (b *buffer) cursor(prefix []byte) Cursor {
	if !b.sorted {
		b.sort(b.refs, 0)
		b.sorted = true
	}
	first := sort.Search(len(b.refs), func(i int) bool { return bytes.Compare(b.key(b.refs[i]), prefix) >= 0 })
	pairs, refs := b.pairs, b.refs[first:]
	return func() ([]byte, []byte, error) {
		if len(refs) == 0 {
			return nil, nil, io.EOF
		}
		key, value, _ := cutPair(pairs[refs[0].at:])
		if !bytes.HasPrefix(key, prefix) {
			return nil, nil, io.EOF
		}
		refs = refs[1:]
		return key[len(prefix):], value, nil
	}
}

// sort compares whole keys once at most fewPairs keys have the same beginning, or they share sharedBytes.
const (
	fewPairs    = 8
	sharedBytes = 64
)

// sort orders keys that agree in their first depth bytes, eight bytes at a time: comparing whole keys would miss the CPU's cache each time.
// Equal keys are ordered by their offsets, which makes the sort stable.
func (b *buffer) sort(refs []pairRef, depth int) {
	// ended stays true, and whole keys are compared, if the loop is skipped or no key has a byte left.
	ended := true
	comparesWords := len(refs) > fewPairs && depth < sharedBytes
	for i := 0; comparesWords && i < len(refs); i++ {
		var word [8]byte
		key := b.key(refs[i])
		copy(word[:], key[min(depth, len(key)):])
		refs[i].word = binary.BigEndian.Uint64(word[:])
		ended = ended && len(key) <= depth
	}
	if ended {
		slices.SortFunc(refs, func(x, y pairRef) int { return cmp.Or(bytes.Compare(b.key(x), b.key(y)), x.at-y.at) })
		return
	}
	slices.SortFunc(refs, func(x, y pairRef) int {
		if x.word != y.word {
			return cmp.Compare(x.word, y.word)
		}
		return x.at - y.at
	})
	for len(refs) > 0 {
		n := 1
		for n < len(refs) && refs[n].word == refs[0].word {
			n++
		}
		if n > 1 {
			b.sort(refs[:n], depth+8)
		}
		refs = refs[n:]
	}
}
