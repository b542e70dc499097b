package op

import (
	"maps"
	"math"
	"slices"

	"github.com/miracledb/miracledb/processors/state"
)

// spellings chooses among equal keys that are written differently, such as 1.0 and 1.000. A group shows the least spelling that one of
// its rows has, so the choice does not depend on history. Only the rows with another spelling than the shown one are counted.
type spellings struct {
	others map[uint32]map[string]int64 // by group
	bytes  int64
}

// spellingBytes is about what a counted spelling takes beside itself.
const spellingBytes = 128

func (s *spellings) add(g uint32, spelling string, weight int64) {
	if s.others == nil {
		s.others = map[uint32]map[string]int64{}
	}
	if s.others[g] == nil {
		s.others[g] = map[string]int64{}
	}
	counts := s.others[g]
	s.bytes += (b2i(counts[spelling]+weight != 0) - b2i(counts[spelling] != 0)) * int64(len(spelling)+spellingBytes)
	if counts[spelling] += weight; counts[spelling] == 0 {
		delete(counts, spelling)
	}
	if len(counts) == 0 {
		delete(s.others, g)
	}
}

func (s *spellings) forget(g uint32) {
	for spelling, count := range s.others[g] {
		s.add(g, spelling, -count)
	}
}

// choose updates the spelling (1.0 or 1.000) in which each touched group shows its key. rows returns the number of a group's rows. The
// result has the previous spelling of each group whose spelling has changed.
func (s *spellings) choose(touched []uint32, shown []arenaSpan, arena *state.Arena, rows func(g uint32) int64) (replaced map[uint32][]byte) {
	if len(s.others) == 0 {
		return nil
	}
	replaced = map[uint32][]byte{}
	for _, g := range touched {
		// own ends up as the number of rows with the shown spelling, and least as the least of the other spellings.
		own, least, found := rows(g), "", false
		for spelling, count := range s.others[g] {
			own -= count
			if count > 0 && (!found || spelling < least) {
				least, found = spelling, true
			}
		}
		current := arena.At(shown[g].ref, int(shown[g].length))
		if !found || own > 0 && string(current) < least {
			continue
		}
		replaced[g] = slices.Clone(current)
		// The two spellings change places: the old one is counted from now on, and the new one is not.
		s.add(g, string(current), own)
		s.add(g, least, -s.others[g][least])
		arena.Remove(shown[g].ref, int(shown[g].length))
		shown[g] = arenaSpan{arena.Add([]byte(least)), uint32(len(least))}
	}
	return replaced
}

// moreSpellings is a sentinel in a checkpoint. It ends the list of the keys as the output shows them, if the counts of their other forms
// (such as 1.00 for 1.0) follow.
var moreSpellings = arenaSpan{math.MaxUint32, math.MaxUint32}

// checkpoint writes where each group's shown key is in the arena, and then the counts of the keys' other forms if there are any.
func (s *spellings) checkpoint(w *state.Writer, shown []arenaSpan) {
	if len(s.others) == 0 {
		writeSpans(w, shown)
		return
	}
	writeSpans(w, append(slices.Clip(shown), moreSpellings))
	w.Uint(uint64(len(s.others)))
	for _, g := range slices.Sorted(maps.Keys(s.others)) {
		w.Uint(uint64(g))
		w.Uint(uint64(len(s.others[g])))
		for _, spelling := range slices.Sorted(maps.Keys(s.others[g])) {
			w.Bytes([]byte(spelling))
			w.Uint(uint64(s.others[g][spelling]))
		}
	}
}

func (s *spellings) restore(r *state.Reader) (shown []arenaSpan) {
	*s, shown = spellings{}, readSpans(r)
	if len(shown) == 0 || shown[len(shown)-1] != moreSpellings {
		return shown
	}
	shown = slices.Delete(shown, len(shown)-1, len(shown))
	for range r.Uint(uint64(len(shown))) {
		g := uint32(r.Uint(uint64(len(shown) - 1)))
		for n := r.Uint(maxWords); n > 0 && r.Err() == nil; n-- {
			spelling := string(r.Bytes(math.MaxInt32))
			count := r.Int()
			s.add(g, spelling, count)
		}
	}
	return shown
}
