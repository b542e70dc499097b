package heap

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
)

// Iterator walks over keys in order:
//
//	it := reader.Scan(rel, nil, nil, false)
//	defer it.Close()
//	for it.Next() {
//		use(it.Key(), it.Value())
//	}
//	return it.Err()
//
// It belongs to one goroutine. Key and Value are valid until the next call of Next.
type Iterator struct {
	base    walker // reads the entries that Pebble stores
	started bool
	reverse bool
	onBase  bool // the current entry comes from base, and not from overrides
	// overrides has entries that take precedence over the entries in Pebble, sorted in the direction of the scan. They are either a batch's
	// own writes, or the earlier rows of a snapshot from AsOf. If they have spilled to disk, the iterator named disk supplies them one at a
	// time.
	overrides []override
	disk      *pebble.Iterator

	key, value []byte
	err        error
}

// override is an entry that a scan returns instead of the Pebble entry with the same key. A nil value hides the Pebble entry.
type override struct {
	key   string
	value []byte
}

func newIterator(in readState, space byte, id delta.RelationID, lower, upper []byte, reverse bool, over map[string][]byte) *Iterator {
	lo, hi := bounds(space, id, lower, upper)
	it := &Iterator{reverse: reverse}
	if err := it.base.open(in, span{lo, hi}, reverse); err != nil {
		return &Iterator{err: wrap("scan", err)}
	}
	for k, v := range over {
		if k >= string(lo) && k < string(hi) {
			it.overrides = append(it.overrides, override{k, v})
		}
	}
	slices.SortFunc(it.overrides, func(a, b override) int {
		if reverse {
			return strings.Compare(b.key, a.key)
		}
		return strings.Compare(a.key, b.key)
	})
	return it
}

// overlaySpilled makes the entries of the on-disk map s take precedence over the entries in Pebble. The map has either the writes of a batch
// that has outgrown memory, or the earlier rows of a snapshot from AsOf.
func (it *Iterator) overlaySpilled(s *spill.Map, space byte, id delta.RelationID, lower, upper []byte) {
	if it.err != nil {
		return
	}
	lo, hi := bounds(space, id, lower, upper)
	if it.disk, it.err = s.NewIter(lo, hi); it.err != nil {
		it.err = wrap("scan", it.err)
		return
	}
	if it.reverse {
		it.disk.Last()
	} else {
		it.disk.First()
	}
	it.fetchSpilled()
}

// fetchSpilled loads the next entry of the on-disk map into it.overrides, if there is one.
func (it *Iterator) fetchSpilled() {
	if !it.disk.Valid() {
		it.err = wrap("scan", it.disk.Error())
		return
	}
	v, err := it.disk.ValueAndErr()
	if err != nil {
		it.err = wrap("scan", err)
		return
	}
	o := override{key: string(it.disk.Key())}
	if v[0] == opSet {
		o.value = append([]byte{}, v[1:]...)
	}
	it.overrides = append(it.overrides[:0], o)
	if it.reverse {
		it.disk.Prev()
	} else {
		it.disk.Next()
	}
}

// Next advances to the next entry. It returns false at the end, or after an error.
func (it *Iterator) Next() bool {
	if it.err != nil || it.base.Iterator == nil {
		return false
	}
	// base moves at the start, and after its entry has been returned. After an override, it still points at an entry that is yet to come.
	if !it.started || it.onBase {
		it.started = true
		it.base.move()
	}
	it.onBase = false
	for {
		if len(it.overrides) == 0 {
			return it.takeBase()
		}
		o := it.overrides[0]
		order := 1 // A positive order means that the override comes first, as it does once base is exhausted.
		if it.base.valid {
			order = strings.Compare(string(it.base.Key()), o.key)
			if it.reverse {
				order = -order
			}
		} else if err := it.base.Error(); err != nil {
			it.err = wrap("scan", err)
			return false
		}
		if order < 0 {
			return it.takeBase()
		}
		it.overrides = it.overrides[1:]
		if it.disk != nil {
			it.fetchSpilled()
			if it.err != nil {
				return false
			}
		}
		// The override replaces the Pebble entry with the same key, so that entry is skipped.
		if order == 0 {
			it.base.move()
		}
		if o.value != nil {
			it.key, it.value = []byte(o.key), o.value
			return true
		}
	}
}

// Restart begins another scan of the same index or relation, with other bounds and in the same state of the store. upper must not be nil. The
// iterator must come from a Store, or from a Snapshot that is not a result of AsOf, because Restart repositions only the Pebble iterator.
func (it *Iterator) Restart(lower, upper []byte) {
	if it.err != nil || it.base.Iterator == nil {
		return
	}
	// The old lower bound begins with the keyspace and the id, which the new bounds need too.
	prefix := it.base.rest.lo[:prefixSize]
	bounds := span{slices.Concat(prefix, lower), slices.Concat(prefix, upper)}
	it.base.SetBounds(bounds.lo, bounds.hi)
	it.base.begin(bounds)
	it.started = false
}

func (it *Iterator) takeBase() bool {
	if !it.base.valid {
		it.err = wrap("scan", it.base.Error())
		return false
	}
	v, err := it.base.ValueAndErr()
	if err != nil {
		it.err = wrap("scan", err)
		return false
	}
	it.key, it.value, it.onBase = it.base.Key(), v, true
	return true
}

// Key returns the key of the current row or, in an index scan, the current index entry.
func (it *Iterator) Key() []byte { return it.key[prefixSize:] }

// Value returns the current row or, in an index scan, the primary key to which the current entry points.
func (it *Iterator) Value() []byte { return it.value }

// Err returns the error that ended the scan, or nil if the scan reached its end.
func (it *Iterator) Err() error { return it.err }

// Close releases the iterator, and returns the error that ended the scan, if any.
func (it *Iterator) Close() error {
	if it.base.Iterator == nil {
		return it.err
	}
	err := it.base.Close()
	it.base.Iterator = nil
	if it.disk != nil {
		err = errors.Join(err, it.disk.Close())
	}
	if it.err == nil {
		it.err = wrap("scan", err)
	}
	return it.err
}

// advance moves a positioned iterator forward to the first key at or after key, and reports whether it found key itself.
func advance(it *pebble.Iterator, key []byte) bool {
	before := func() bool { return it.Valid() && bytes.Compare(it.Key(), key) < 0 }
	if before() && it.Next() && before() { // One step costs less than a seek, and is usually enough.
		it.SeekGE(key)
	}
	return it.Valid() && bytes.Equal(it.Key(), key)
}
