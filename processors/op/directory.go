package op

import (
	"slices"

	"github.com/miracledb/miracledb/processors/state"
)

// directory maps the key of each evicted group to the time under which the group is stored on disk. It is needed when that time cannot
// be computed from the key. Storing groups by time lets those whose timers have expired be read and removed as one range. Removing their
// directory entries at once would mean random writes, so the entries stay, without a group, until a sweep removes them.
type directory struct {
	state.Cold
	// The next sweep starts at cursor, and may examine at most sweepBudget entries.
	cursor      []byte
	sweepBudget int
}

// sweptPerGroup is how many entries are examined for each group that has left the disk. It bounds the share of the stale entries.
const sweptPerGroup = 2

// locate returns the keys on disk, time first, of groups that the caller is about to read back. An entry whose time is before earliest
// is stale, and is skipped.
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
	d.cursor = d.Filter(d.cursor, d.sweepBudget, func(time []byte) bool { return timeOf(time) >= earliest })
	d.sweepBudget = 0
}
