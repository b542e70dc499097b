package op

import (
	"slices"

	"github.com/miracledb/miracledb/processors/state"
)

// directory has the time under which each evicted group is stored, where that time does not follow from the group's key. Groups that are due
// are then read and removed in one range, instead of one by one in the random order of their keys. Their entries stay until a sweep, and
// lead to no record meanwhile.
type directory struct {
	state.Cold
	// The sweep goes on at cursor, and may examine credit entries.
	cursor []byte
	credit int
}

// sweptPerGroup is how many entries are examined for each group that has left the disk. It bounds the share of the stale entries.
const sweptPerGroup = 2

// locate returns the keys on disk of some groups that the caller takes. No record has a time before earliest.
func (d *directory) locate(keys [][]byte, earliest int64) (stored [][]byte) {
	d.Find(keys, func(key, time []byte) {
		if timeOf(time) >= earliest {
			stored = append(stored, slices.Concat(time, key))
		}
		if timeOf(time) == Never { // No sweep would remove it.
			d.Delete(key)
		}
	})
	return stored
}

// sweep removes entries whose time is before that of the earliest record.
func (d *directory) sweep(earliest int64) {
	from := d.cursor
	d.cursor = nil
	d.Peek(from, nil, func(key, time []byte) bool {
		if d.credit == 0 {
			d.cursor = slices.Clone(key)
			return false
		}
		d.credit--
		if timeOf(time) < earliest {
			d.Delete(key)
		}
		return true
	})
	d.credit = 0
	d.Commit()
}
