package state

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// An Arrangement evicts each entry as a counter of its key: its weight, and its weight times its degree. An Update therefore reads nothing
// from disk: the entry in memory is then a change of the one there. The two have one degree, because a join changes the degrees of a key
// only after a Lookup has moved all its entries into memory.

// Attach tells the Arrangement where its evicted entries are.
func (a *Arrangement) Attach(c Cold) { a.cold = c }

// Evict moves all entries to disk and frees their memory. The Arrangement must have been swept.
func (a *Arrangement) Evict() {
	type entry struct {
		row            []byte
		weight, degree int64
	}
	var entries []entry
	for key := range uint32(a.keys.IDs()) {
		if !a.keys.Has(key) {
			continue
		}
		for e := a.First(key); e != None; {
			for entries = entries[:0]; e != None && len(entries) < sortedEntries; e = a.Next(e) {
				entries = append(entries, entry{a.Row(e)[RowPrefix:], a.weights[e], a.degrees[e]})
			}
			slices.SortFunc(entries, func(x, y entry) int { return bytes.Compare(x.row, y.row) })
			for _, one := range entries {
				a.cold.Add(a.keys.Key(key), one.row, one.weight, one.weight*one.degree)
			}
		}
	}
	a.cold.Commit()
	*a = Arrangement{cold: a.cold}
}

// sortedEntries is how many entries of a key are evicted in order, which the Backing takes with far less searching.
const sortedEntries = 1 << 16

// fetch moves the evicted entries of keys into memory. It overwrites ids.
func (a *Arrangement) fetch(keys *Rows, ids []uint32) {
	known := uint32(a.fetched.IDs())
	a.fetched.Upsert(keys, ids)
	var missing [][]byte
	for i, id := range ids[:keys.Len()] {
		if id == known+uint32(len(missing)) { // new keys get consecutive ids
			missing = append(missing, keys.Row(i))
		}
	}
	if len(missing) == 0 {
		return
	}
	var oneKey, oneRow Rows
	var entry [1]uint32
	var row []byte
	a.cold.TakeCounters(missing, func(key, values []byte, weight, product int64) {
		row = append(binary.LittleEndian.AppendUint32(row[:0], 0), values...)
		a.Update(oneKey.Set(key), oneRow.Set(row), []int64{weight}, entry[:])
		a.degrees[entry[0]] = product / weight
	})
}
