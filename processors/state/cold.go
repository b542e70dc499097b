package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"syscall"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// Backing is an ordered map on disk that holds what the operators of one circuit have evicted. Reads see the writes before the last Commit.
// Arguments are borrowed, and so are the keys and values that a read yields.
type Backing interface {
	Put(key, value []byte) error
	Delete(key []byte) error
	// DeleteRange removes the keys in [from, to).
	DeleteRange(from, to []byte) error
	// Add adds to the two sums of a key. Their value is two varints. It reads nothing.
	Add(key []byte, a, b int64) error
	Commit() error
	// Get returns nil for a key that does not exist.
	Get(key []byte) ([]byte, error)
	// Find yields the keys that exist among those with a prefix and one of some ascending suffixes. It sees no write that is made meanwhile.
	Find(prefix []byte, suffixes [][]byte, yield func(index int, value []byte)) error
	// Scan yields the keys in each of several ascending ranges until yield returns false. It sees no write that is made meanwhile.
	Scan(ranges [][2][]byte, yield func(index int, key, value []byte) bool) error
}

// Cold is the evicted state of one structure of an operator, such as the groups of an aggregate or one side of a join. The structure's state
// is the sum of what it has in memory and what is here: reading moves state into memory, and eviction moves it back. Nothing is in both
// places, so nothing needs a dirty mark.
//
// Each structure has a part of the Backing, which is the keys that begin with the operator's index and the part's number. A part stores
// one of two things. A record is the encoded state of one key, and is read and written whole. A counter is a pair of sums under a key and
// a name, such as the weight of one row of a join key, and can be changed without being read.
//
// The zero Cold has nothing and must not be written. A failure of the Backing is a panic with an errs.Limit error, which ends the tick.
type Cold struct {
	backing Backing
	// takeMemory counts the bytes that come into memory, and fails when they do not fit.
	takeMemory func(bytes int) error
	// largeKeyBytes is the size from which the state of one key is not read at once.
	largeKeyBytes int
	prefix        []byte
	// used says that the part may have keys on disk.
	used bool
	// openErr is the error, if any, with which Part has failed to check for keys on disk. used may then be wrong, and an operator may
	// have chosen where to store its state by it, so the next Commit fails with this error.
	openErr error
	key     []byte
}

// PartPrefix is the number of leading bytes that the Backing's keys of one Part share.
const PartPrefix = 4 + 2 // the operator's index and the part's number

// GroupedParts is the first of 256 part numbers for the sides of joins. All counters of one join key are read together, so the Backing's
// Bloom filters hold that key without the names of its counters.
const GroupedParts = 0xe000

// GroupPrefix returns the length of the prefix that all evicted rows of one join key share, given the full key of such a row. It returns 0
// for a key outside the GroupedParts.
func GroupPrefix(full []byte) int {
	if len(full) <= PartPrefix || full[PartPrefix-2] != GroupedParts>>8 { // That is the high byte of the part's number.
		return 0
	}
	length, n := binary.Uvarint(full[PartPrefix:])
	if n <= 0 || length > uint64(len(full)-PartPrefix-n) {
		return 0
	}
	return PartPrefix + n + int(length)
}

// NewCold returns the evicted state of the operator with an index in its circuit. large is the result of Large, and take is called with
// the size of whatever is read back into memory.
func NewCold(b Backing, operator, large int, take func(bytes int) error) Cold {
	return Cold{backing: b, takeMemory: take, largeKeyBytes: large, prefix: binary.BigEndian.AppendUint32(nil, uint32(operator))}
}

// Part returns the evicted state of the operator's structure with the number n.
func (c Cold) Part(n int) Cold {
	c.prefix, c.key = binary.BigEndian.AppendUint16(slices.Clip(c.prefix), uint16(n)), nil
	c.used, c.openErr = c.search(nil, nil)
	return c
}

// Large returns the size from which the state of one key should not be read at once.
func (c *Cold) Large() int {
	if c.backing == nil {
		return math.MaxInt
	}
	return c.largeKeyBytes
}

// Used reports whether anything may have been evicted.
func (c *Cold) Used() bool { return c.used }

func must(err error) {
	if err != nil {
		panic(Unusable(err))
	}
}

// Unusable returns the error with which a view stops after a failure of its Backing.
func Unusable(err error) error {
	unusable := errs.New(errs.Limit, "the view's state on disk cannot be used: %w", err)
	unusable.State = codes.Io
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		unusable.State = codes.DiskFull
	}
	return unusable
}

// asLimitError gives an error the kind errs.Limit. A panic with such an error fails the step with that error, and is not reported as a bug.
func asLimitError(err error) error {
	limited := errs.Error{Err: err}
	if e, ok := errors.AsType[*errs.Error](err); ok {
		limited = *e
	}
	limited.Kind = errs.Limit
	return &limited
}

// entryOverhead is about what a record or a counter takes in memory beside its bytes.
const entryOverhead = 64

func (c *Cold) chargeMemory(bytes int) {
	if err := c.takeMemory(bytes + entryOverhead); err != nil {
		panic(asLimitError(err))
	}
}

// fullKey returns a key with the prefix of the part, as the Backing stores it. The result is valid until the next call.
func (c *Cold) fullKey(key []byte) []byte {
	c.key = append(append(c.key[:0], c.prefix...), key...)
	return c.key
}

// counterKey returns the Backing's key of one of a key's counters. The length keeps the counters of a key together.
func (c *Cold) counterKey(key, name []byte) []byte {
	c.key = append(append(binary.AppendUvarint(append(c.key[:0], c.prefix...), uint64(len(key))), key...), name...)
	return c.key
}

// Put evicts a record. Commit must follow.
func (c *Cold) Put(key, record []byte) {
	c.used = true
	must(c.backing.Put(c.fullKey(key), record))
}

// Delete removes a record. Commit must follow.
func (c *Cold) Delete(key []byte) { must(c.backing.Delete(c.fullKey(key))) }

// Add evicts the change of a key's counter, which has two sums. Commit must follow before the same counter changes again.
func (c *Cold) Add(key, name []byte, a, b int64) {
	full := c.counterKey(key, name)
	c.used = true
	if a < 0 { // A counter whose first sum reaches zero is deleted, which only a read can tell.
		value, err := c.backing.Get(full)
		must(err)
		if stored, _ := sumsOf(value); stored+a == 0 {
			must(c.backing.Delete(full))
			return
		}
	}
	must(c.backing.Add(full, a, b))
}

func sumsOf(value []byte) (a, b int64) {
	a, n := binary.Varint(value)
	b, _ = binary.Varint(value[n:])
	return a, b
}

// Commit ends an eviction.
func (c *Cold) Commit() {
	must(c.openErr)
	must(c.backing.Commit())
}

// Clear removes all records.
func (c *Cold) Clear() {
	must(c.backing.DeleteRange(c.prefix, After(c.prefix)))
	c.Commit()
	c.used = false
}

// DeleteRange removes the records in [from, to).
func (c *Cold) DeleteRange(from, to []byte) {
	must(c.backing.DeleteRange(slices.Concat(c.prefix, from), slices.Concat(c.prefix, to)))
	c.Commit()
}

// Take removes and yields the records of those keys that exist.
func (c *Cold) Take(keys [][]byte, yield func(key, record []byte)) {
	c.Find(keys, func(key, record []byte) {
		c.chargeMemory(len(key) + len(record))
		c.Delete(key)
		yield(key, record)
	})
}

// Find yields the records of those keys that exist. It sorts keys.
func (c *Cold) Find(keys [][]byte, yield func(key, record []byte)) {
	if len(keys) == 0 || !c.used {
		return
	}
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	must(c.backing.Find(c.prefix, keys, func(i int, record []byte) { yield(keys[i], record) }))
	c.Commit()
}

// maxSingleDeletes is how many adjacent keys are deleted one by one, because each deleted range makes later reads more expensive.
const maxSingleDeletes = 64

// adjacentKeys deletes keys that follow each other in a Backing: the first ones singly, and as one range if there are many.
type adjacentKeys struct {
	backing     Backing
	first, last []byte
	count       int
}

// delete removes the next key, at the latest when end is called.
func (a *adjacentKeys) delete(full []byte) {
	if a.count == 0 {
		a.first = append(a.first[:0], full...)
	}
	a.count++
	if a.count <= maxSingleDeletes {
		must(a.backing.Delete(full))
	}
	a.last = append(a.last[:0], full...)
}

// end must be called at each key that stays, and after the last key.
func (a *adjacentKeys) end() {
	if a.count > maxSingleDeletes {
		must(a.backing.DeleteRange(a.first, append(a.last, 0)))
	}
	a.count = 0
}

// TakeRange removes and yields the first records in [from, to), until yield returns false. It returns the key that follows them, in the
// range or not, or nil if there is none.
func (c *Cold) TakeRange(from, to []byte, yield func(key, record []byte) bool) (next []byte) {
	taken, more := adjacentKeys{backing: c.backing}, true
	must(c.backing.Scan(c.bounds(from, nil), func(_ int, full, record []byte) bool {
		key := full[len(c.prefix):]
		if !more || bytes.Compare(key, to) >= 0 {
			next = slices.Clone(key)
			return false
		}
		c.chargeMemory(len(full) + len(record))
		taken.delete(full)
		more = yield(key, record)
		return true
	}))
	taken.end()
	c.Commit()
	return next
}

// Filter examines up to most records, beginning at the key from, and removes those for which keep returns false. It returns the key of the
// next record, or nil if there is none.
func (c *Cold) Filter(from []byte, most int, keep func(record []byte) bool) (next []byte) {
	removed := adjacentKeys{backing: c.backing}
	must(c.backing.Scan(c.bounds(from, nil), func(_ int, full, record []byte) bool {
		if most == 0 {
			next = slices.Clone(full[len(c.prefix):])
			return false
		}
		most--
		if keep(record) {
			removed.end()
		} else {
			removed.delete(full)
		}
		return true
	}))
	removed.end()
	c.Commit()
	return next
}

// TakeCounter removes one counter and returns its first sum. Commit must follow.
func (c *Cold) TakeCounter(key, name []byte) int64 {
	value, err := c.backing.Get(c.counterKey(key, name))
	must(err)
	if value == nil {
		return 0
	}
	c.chargeMemory(len(c.key))
	must(c.backing.Delete(c.key))
	a, _ := sumsOf(value)
	return a
}

// storedCounter is one counter on disk, with its two sums a and b. Its slices are valid only during the callback of scanCounters.
type storedCounter struct {
	// fullKey is the Backing's key.
	fullKey, key, name []byte
	a, b               int64
}

// rangesOf returns the ranges of the Backing that have the counters of different keys, in ascending order.
func (c *Cold) rangesOf(keys ...[]byte) [][2][]byte {
	ranges := make([][2][]byte, len(keys))
	for i, key := range keys {
		from := slices.Clone(c.counterKey(key, nil))
		ranges[i] = [2][]byte{from, After(from)}
	}
	slices.SortFunc(ranges, func(a, b [2][]byte) int { return bytes.Compare(a[0], b[0]) })
	return ranges
}

// scanCounters yields the counters in some ranges, each with the index of its range, until yield returns false.
func (c *Cold) scanCounters(ranges [][2][]byte, yield func(int, storedCounter) bool) {
	must(c.backing.Scan(ranges, func(i int, full, value []byte) bool {
		length, n := binary.Uvarint(full[len(c.prefix):])
		rest := full[len(c.prefix)+n:]
		a, b := sumsOf(value)
		return yield(i, storedCounter{full, rest[:length], rest[length:], a, b})
	}))
}

// DropCounters removes all counters of different keys.
func (c *Cold) DropCounters(keys [][]byte) {
	c.scanCounters(c.rangesOf(keys...), func(_ int, one storedCounter) bool {
		must(c.backing.Delete(one.fullKey))
		return true
	})
	c.Commit()
}

// Peek yields the records that [from, to) has now, until yield returns false; a nil bound is none. yield may take and put records.
func (c *Cold) Peek(from, to []byte, yield func(key, record []byte) bool) {
	must(c.backing.Scan(c.bounds(from, to), func(_ int, key, record []byte) bool { return yield(key[len(c.prefix):], record) }))
}

// PeekEach is Peek for several ranges in ascending order, all of whose records it yields with the index of their range.
func (c *Cold) PeekEach(ranges [][2][]byte, yield func(index int, key, record []byte)) {
	full := make([][2][]byte, len(ranges))
	for i, r := range ranges {
		full[i] = c.bounds(r[0], r[1])[0]
	}
	must(c.backing.Scan(full, func(i int, key, record []byte) bool {
		yield(i, key[len(c.prefix):], record)
		return true
	}))
}

// Any reports whether [from, to) may have a record; a nil bound is none. It does not panic: the next read reports the failure.
func (c *Cold) Any(from, to []byte) bool {
	found, _ := c.search(from, to)
	return found
}

// search is Any with the failure.
func (c *Cold) search(from, to []byte) (found bool, _ error) {
	err := c.backing.Scan(c.bounds(from, to), func(int, []byte, []byte) bool {
		found = true
		return false
	})
	return found || err != nil, err
}

func (c *Cold) bounds(from, to []byte) [][2][]byte {
	upper := After(c.prefix)
	if to != nil {
		upper = slices.Concat(c.prefix, to)
	}
	return [][2][]byte{{slices.Concat(c.prefix, from), upper}}
}

// After returns the least key above all that begin with prefix, or nil if there is none.
func After(prefix []byte) []byte {
	end := len(prefix)
	for end > 0 && prefix[end-1] == 0xff {
		end--
	}
	if end == 0 {
		return nil
	}
	next := slices.Clone(prefix[:end])
	next[end-1]++
	return next
}
