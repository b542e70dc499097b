package state

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// This file moves the rows of an Arrangement, which is one side of a join, to disk and back. Each row of a join key is stored as two sums
// (see Cold): its weight, and its weight times its degree, which is the number of its matches on the other side. An Update therefore reads
// nothing from disk, because the entry that it creates in memory is a change to be added to the entry there. Both entries have the same
// degree, because a join changes the degrees of a key only while all entries of that key are in memory, or all are on disk.

// Attach tells the Arrangement where its evicted entries are.
func (a *Arrangement) Attach(c Cold) { a.cold = c }

// Evict moves all entries to disk and frees their memory. The Arrangement must have been swept.
func (a *Arrangement) Evict() {
	var entries []uint32
	keys := a.keys.Used()
	a.keys.SortIDs(keys)
	for _, key := range keys {
		entries = a.write(key, entries)
	}
	a.cold.Commit()
	*a = Arrangement{cold: a.cold}
}

// write adds the entries of a key id to those on disk. It takes and returns a buffer.
func (a *Arrangement) write(key uint32, entries []uint32) []uint32 {
	for e := a.First(key); e != None; {
		for entries = entries[:0]; e != None && len(entries) < sortBatchEntries; e = a.Next(e) {
			if a.weights[e] != 0 {
				entries = append(entries, e)
			}
		}
		slices.SortFunc(entries, func(x, y uint32) int { return bytes.Compare(a.Row(x), a.Row(y)) })
		for _, one := range entries {
			a.cold.Add(a.keys.Key(key), a.Row(one)[RowPrefix:], a.weights[one], a.weights[one]*a.degrees[one])
		}
	}
	return entries
}

// sortBatchEntries is the size of the batches in which a key's entries are sorted and written to disk. Sorted writes need far fewer searches.
const sortBatchEntries = 1 << 16

// fetch moves the evicted entries of keys into memory. A key with too many of them is noted as large instead. It overwrites ids.
func (a *Arrangement) fetch(keys *Rows, ids []uint32) {
	known := uint32(a.fetched.IDs())
	a.fetched.Upsert(keys, ids)
	var missing [][]byte
	for i, id := range ids[:keys.Len()] {
		if id == known+uint32(len(missing)) { // new keys get consecutive ids
			missing = append(missing, keys.Row(i))
		}
	}
	in := loader{to: a}
	for ranges := a.cold.rangesOf(missing...); len(ranges) > 0; {
		current, size, done := -1, 0, len(ranges)
		a.cold.scanCounters(ranges, func(i int, c storedCounter) bool {
			if i != current {
				current, size = i, 0
			}
			size += len(c.fullKey) + entryOverhead
			if size > a.cold.largeKeyBytes {
				a.noteLarge(c.key)
				done = i + 1
				return false
			}
			a.cold.chargeMemory(len(c.fullKey))
			must(a.cold.backing.Delete(c.fullKey))
			in.add(c)
			return true
		})
		ranges = ranges[done:] // A large key ends the scan, and another scan continues after that key.
	}
	a.cold.Commit()
}

func (a *Arrangement) noteLarge(key []byte) {
	if a.largeKeys == nil {
		a.largeKeys = map[string]bool{}
	}
	a.largeKeys[string(key)] = true
}

// loader adds evicted entries to an Arrangement.
type loader struct {
	to       *Arrangement
	key, row Rows
	buffer   []byte
}

func (l *loader) add(c storedCounter) {
	weight, weightTimesDegree := c.a, c.b
	if weight == 0 {
		return
	}
	var entry [1]uint32
	l.buffer = appendPrefixed(l.buffer[:0], c.name)
	l.to.Update(l.key.Set(c.key), l.row.Set(l.buffer), []int64{weight}, entry[:])
	l.to.degrees[entry[0]] = weightTimesDegree / weight
}

// appendPrefixed appends a row after RowPrefix bytes of room for its key's id.
func appendPrefixed(dst, row []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(dst, 0), row...)
}

// Probe is Lookup that reads the evicted entries of the keys back into memory. A key with too many of them to read at once gets None, and is
// returned for EachBlock.
func (a *Arrangement) Probe(keys *Rows, ids []uint32) (large [][]byte) {
	if a.cold.Used() {
		a.fetch(keys, ids)
	}
	a.keys.Lookup(keys, ids)
	if len(a.largeKeys) == 0 {
		return nil
	}
	seen := map[string]bool{}
	for i, id := range ids[:keys.Len()] {
		key := keys.Row(i)
		if !a.largeKeys[string(key)] {
			continue
		}
		ids[i] = None
		if seen[string(key)] {
			continue
		}
		seen[string(key)], large = true, append(large, key)
		if id == None {
			continue
		}
		// EachBlock reads only the disk, so the key's entries in memory move there.
		a.write(id, nil)
		for e := a.First(id); e != None; e = a.Next(e) {
			a.Drop(e)
		}
	}
	a.cold.Commit()
	return large
}

// EachBlock calls fn with the evicted rows of a key that Probe has found too large for memory, one block at a time. fn may change their
// degrees (counts of matches), which are written back.
func (a *Arrangement) EachBlock(key []byte, fn func(block *Arrangement) error) (err error) {
	in, size := loader{to: &Arrangement{}}, 0
	flush := func() {
		block := in.to
		before := slices.Clone(block.degrees)
		err = fn(block)
		for e, was := range before {
			if change := block.degrees[e] - was; change != 0 {
				a.cold.Add(key, block.Row(uint32(e))[RowPrefix:], 0, block.weights[e]*change)
			}
		}
		in.to, size = &Arrangement{}, 0
	}
	a.cold.scanCounters(a.cold.rangesOf(key), func(_ int, c storedCounter) bool {
		in.add(c)
		size += len(c.fullKey) + entryOverhead
		if size >= a.cold.largeKeyBytes {
			flush()
		}
		return err == nil
	})
	if err == nil && size > 0 {
		flush()
	}
	a.cold.Commit()
	return err
}

// HasEvicted reports whether entries may be on disk.
func (a *Arrangement) HasEvicted() bool { return a.cold.Used() }

// FilterEvicted passes the keys and rows of up to most evicted entries to the function keep, and deletes the entries for which keep returns
// false. It begins at cursor, or at the first entry if cursor is nil. It returns the next cursor, or nil at the end.
func (a *Arrangement) FilterEvicted(cursor []byte, most int, keep func(keys, rows [][]byte) []bool) (next []byte) {
	var stored, keys, rows [][]byte
	size := 0
	a.cold.scanCounters(a.cold.bounds(cursor, nil), func(_ int, c storedCounter) bool {
		if len(stored) == most || size > a.cold.largeKeyBytes {
			next = slices.Clone(c.fullKey[len(a.cold.prefix):])
			return false
		}
		// The slices of c are borrowed. One copy holds the full key, which contains the join key, and then the row.
		both := appendPrefixed(append(make([]byte, 0, len(c.fullKey)+RowPrefix+len(c.name)), c.fullKey...), c.name)
		keyEnd := len(c.fullKey) - len(c.name)
		stored = append(stored, both[:len(c.fullKey)])
		keys = append(keys, both[keyEnd-len(c.key):keyEnd])
		rows = append(rows, both[len(c.fullKey):])
		size += len(both)
		return true
	})
	removed := adjacentKeys{backing: a.cold.backing}
	for i, isKept := range keep(keys, rows) {
		if isKept {
			removed.end()
		} else {
			removed.delete(stored[i])
		}
	}
	removed.end()
	a.cold.Commit()
	return next
}
