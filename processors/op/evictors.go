package op

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/processors/state"
)

// The parts of an operator's evicted state. A join has one for each side, and an aggregate one more for each call with DISTINCT.
const (
	groupsPart = iota
	groupsByTimePart
	firstDistinctPart
)

// Evicts implements Evictor.
func (j *Join) Evicts() bool { return true }

// Attach implements Evictor.
func (j *Join) Attach(cold state.Cold) {
	j.left.rows.Attach(cold.Part(0))
	j.right.rows.Attach(cold.Part(1))
}

// Evict implements Evictor.
func (j *Join) Evict(int) {
	for _, s := range []*side{&j.left, &j.right} {
		if s.rows.Memory() > 0 { // the left side of a Lookup has neither rows nor a place for them
			s.rows.Evict()
		}
		s.touchedIn, s.touched, s.was = nil, nil, nil
	}
}

// Evicts implements Evictor. A sweep reads all rows, and the watermark bounds them.
func (j *ExpiringJoin) Evicts() bool { return false }

// Evicts implements Evictor.
func (a *Aggregate) Evicts() bool { return true }

// Attach implements Evictor.
func (a *Aggregate) Attach(cold state.Cold) { a.attach(cold, groupsPart) }

func (a *Aggregate) attach(cold state.Cold, part int) {
	a.cold.Cold, a.cold.of = cold.Part(part), a
	for i, d := range a.distinct {
		if d != nil {
			d.cold = cold.Part(firstDistinctPart + i)
		}
	}
}

// Evict implements Evictor.
func (a *Aggregate) Evict(large int) {
	for _, d := range a.distinct {
		if d != nil {
			d.evict(&a.groups)
		}
	}
	if len(a.spec.Keys) > 0 {
		a.cold.evict(large)
	}
}

func (a *Aggregate) table() *state.Table { return &a.groups }

func (a *Aggregate) appendGroup(dst []byte, g uint32) []byte {
	words := a.words[int(g)*a.stride:][:a.stride]
	for _, w := range words {
		dst = binary.AppendVarint(dst, w)
	}
	for i, acc := range a.accs {
		switch own := words[a.slabs[i].at:]; acc := acc.(type) {
		case heavy:
			dst = appendSet(dst, acc.set(), uint32(own[0]))
		case floatSum:
			if own[0] == wideSum {
				dst = appendPlace(dst, &a.bytes, placeOf(uint64(own[1])))
			}
		}
	}
	if dst = appendPlace(dst, &a.bytes, a.emitted[g]); a.showCodec == nil {
		return dst
	}
	return appendSpellings(appendPlace(dst, &a.bytes, a.shown[g]), &a.spellings, g)
}

func (a *Aggregate) readGroup(g uint32, r *record) {
	a.extendGroups()
	words := a.words[int(g)*a.stride:][:a.stride]
	for i := range words {
		words[i] = r.int()
	}
	for i, acc := range a.accs {
		switch own := words[a.slabs[i].at:]; acc := acc.(type) {
		case heavy:
			own[0] = int64(r.set(acc.set()))
		case floatSum:
			if own[0] == wideSum {
				own[1] = int64(r.place(&a.bytes).word())
			}
		}
	}
	if a.emitted[g] = r.place(&a.bytes); a.showCodec != nil {
		a.shown[g] = r.place(&a.bytes)
		r.spellings(&a.spellings, g)
	}
}

func (a *Aggregate) clearGroups() {
	a.groups, a.bytes, a.spellings = state.Table{}, state.Arena{}, spellings{}
	a.words, a.shown, a.emitted, a.touchedIn, a.touched = nil, nil, nil, nil, nil
	a.extendGroups()
	for _, acc := range a.accs {
		if h, ok := acc.(heavy); ok {
			*h.set() = state.Ordered{}
		}
	}
}

// evict moves each value to disk by itself, so a group may have more of them than memory holds.
func (d *distinctSet) evict(groups *state.Table) {
	for v := range uint32(d.values.IDs()) {
		if d.values.Has(v) && d.counts[v] != 0 {
			key := d.values.Key(v)
			d.cold.Add(groups.Key(binary.LittleEndian.Uint32(key)), key[groupPrefix:], d.counts[v], 0)
		}
	}
	d.cold.Commit()
	d.values, d.counts, d.zero = state.Table{}, nil, nil
}

// fetch moves the evicted counts of the chunk's values into memory. A count that is not zero is there already.
func (d *distinctSet) fetch(groups *state.Table) {
	if !d.cold.Used() {
		return
	}
	for _, v := range d.ids {
		if key := d.values.Key(v); d.counts[v] == 0 {
			d.counts[v] = d.cold.TakeCounter(groups.Key(binary.LittleEndian.Uint32(key)), key[groupPrefix:])
		}
	}
	d.cold.Commit()
}

// Attach implements Evictor. Groups are stored by their time, so that those which expire are found without reading the others.
func (b *Buckets) Attach(cold state.Cold) {
	b.attach(cold, groupsByTimePart)
	b.cold.times, b.fetched = b.timesOf, Before
}

// Evict implements Evictor.
func (b *Buckets) Evict(large int) {
	b.index, b.fetched = nil, Before
	b.Aggregate.Evict(large)
}

// Evicts implements Evictor.
func (m *Multiplicity) Evicts() bool { return true }

// Attach implements Evictor.
func (m *Multiplicity) Attach(cold state.Cold) { m.cold.Cold, m.cold.of = cold.Part(groupsPart), m }

// Evict implements Evictor.
func (m *Multiplicity) Evict(large int) { m.cold.evict(large) }

func (m *Multiplicity) table() *state.Table { return &m.rows }

func (m *Multiplicity) countsOf(id uint32) []int64 {
	return m.counts[int(id)*(m.spec.Inputs+1):][:m.spec.Inputs+1]
}

func (m *Multiplicity) appendGroup(dst []byte, id uint32) []byte {
	for _, count := range m.countsOf(id) {
		dst = binary.AppendVarint(dst, count)
	}
	return appendSpellings(appendPlace(dst, &m.bytes, m.shown[id]), &m.spellings, id)
}

func (m *Multiplicity) readGroup(id uint32, r *record) {
	m.extendRows()
	counts := m.countsOf(id)
	for i := range counts {
		counts[i] = r.int()
	}
	m.shown[id] = r.place(&m.bytes)
	r.spellings(&m.spellings, id)
}

func (m *Multiplicity) clearGroups() {
	m.rows, m.bytes, m.spellings = state.Table{}, state.Arena{}, spellings{}
	m.counts, m.shown, m.touchedIn, m.touched = nil, nil, nil, nil
}

// Evicts implements Evictor.
func (s *sortedGroups) Evicts() bool { return true }

// Evicts implements Evictor. The ends of sessions are indexed in memory.
func (s *Sessions) Evicts() bool { return false }

// Attach implements Evictor.
func (s *sortedGroups) Attach(cold state.Cold) { s.cold.Cold, s.cold.of = cold.Part(groupsPart), s }

// Evict implements Evictor.
func (s *sortedGroups) Evict(large int) { s.cold.evict(large) }

func (s *sortedGroups) table() *state.Table { return &s.groups }

func (s *sortedGroups) appendGroup(dst []byte, g uint32) []byte {
	for _, in := range s.inputs {
		dst = appendSet(dst, &in.rows, in.roots[g])
	}
	return binary.AppendVarint(dst, b2i(s.failing[g]))
}

func (s *sortedGroups) readGroup(g uint32, r *record) {
	for _, in := range s.inputs {
		in.roots = extend(in.roots, s.groups.IDs())
		in.roots[g] = r.set(&in.rows)
	}
	if r.int() == 0 {
		return
	}
	if s.failing == nil {
		s.failing = map[uint32]bool{}
	}
	s.failing[g] = true
}

func (s *sortedGroups) clearGroups() {
	s.groups, s.slots, s.failing = state.Table{}, nil, nil
	for _, in := range s.inputs {
		in.roots, in.rows = nil, state.Ordered{}
	}
}

// Attach implements Evictor.
func (t *TopK) Attach(cold state.Cold) { t.cold.Cold, t.cold.of = cold.Part(groupsPart), t }

func (t *TopK) appendGroup(dst []byte, g uint32) []byte {
	return appendPlace(t.sortedGroups.appendGroup(dst, g), &t.bytes, t.emitted[g])
}

func (t *TopK) readGroup(g uint32, r *record) {
	t.sortedGroups.readGroup(g, r)
	t.emitted = extend(t.emitted, t.groups.IDs())
	t.emitted[g] = r.place(&t.bytes)
}

func (t *TopK) clearGroups() {
	t.sortedGroups.clearGroups()
	t.emitted, t.bytes = nil, state.Arena{}
}
