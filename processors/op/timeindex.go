package op

import "github.com/miracledb/miracledb/processors/state"

// timeIndex orders the groups in memory by a time, so that an operator finds the groups that are due (timers.go). It is not part of a
// checkpoint: its owner rebuilds it.
//
// The groups with the same time form a circular doubly linked list, the ring. Only the distinct times are in a search tree, so the many
// groups of one window do not make the tree larger.
type timeIndex struct {
	// firsts has each time once, as a key. The key's count is used as a value: the id of the ring's first group plus 1.
	firsts state.Ordered
	root   uint32
	// times and links are by group.
	times []int64
	links []ringLink
	key   [timeBytes]byte
}

type ringLink struct {
	next, previous  uint32
	listed, isFirst bool
}

func (x *timeIndex) has(g uint32) bool { return int(g) < len(x.links) && x.links[g].listed }

func (x *timeIndex) set(g uint32, t int64) {
	if x.has(g) && x.times[g] == t {
		return
	}
	x.remove(g)
	x.times, x.links = extend(x.times, int(g)+1), extend(x.links, int(g)+1)
	x.times[g] = t
	count := x.firsts.Count(x.root, AppendTime(x.key[:0], t))
	if count == 0 {
		x.links[g] = ringLink{next: g, previous: g, listed: true, isFirst: true}
		x.root = x.firsts.Add(x.root, x.key[:], int64(g)+1)
		return
	}
	first := uint32(count - 1)
	last := x.links[first].previous
	x.links[g] = ringLink{next: first, previous: last, listed: true}
	x.links[last].next, x.links[first].previous = g, g
}

func (x *timeIndex) remove(g uint32) {
	if !x.has(g) {
		return
	}
	l := x.links[g]
	x.links[l.previous].next, x.links[l.next].previous = l.next, l.previous
	if l.isFirst { // The time's count becomes the next group's id plus 1, or 0 if the ring is empty, which removes the time.
		change := -int64(g) - 1
		if l.next != g {
			x.links[l.next].isFirst = true
			change += int64(l.next) + 1
		}
		x.root = x.firsts.Add(x.root, AppendTime(x.key[:0], x.times[g]), change)
	}
	x.links[g] = ringLink{}
}

// memory is what the index takes; x may be nil.
func (x *timeIndex) memory() int64 {
	const groupBytes = 8 + 12 // a time and a ringLink
	if x == nil {
		return 0
	}
	return x.firsts.Memory() + groupBytes*int64(cap(x.times))
}

// between returns the earliest groups whose time is in [from, to), up to most of them.
func (x *timeIndex) between(from, to int64, most int) (groups []uint32) {
	x.firsts.AscendFrom(x.root, AppendTime(x.key[:0], from), func(_ uint32, count int64) bool {
		first := uint32(count - 1)
		if x.times[first] >= to {
			return false
		}
		groups = append(groups, first)
		for g := x.links[first].next; g != first && len(groups) < most; g = x.links[g].next {
			groups = append(groups, g)
		}
		return len(groups) < most
	})
	return groups
}
