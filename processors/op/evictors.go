package op

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/processors/state"
)

// This file lets joins, aggregates, set operations and the operators with sorted rows move their state to disk when memory is short
// (Evictor). All but the join use a store for that, and implement groupedOperator: appendGroup encodes the state of one key (a
// group), readGroup decodes it, and freeGroup and clearGroups free the memory of one group and of all groups.

// Attach implements Evictor.
func (j *Join) Attach(d Disk) {
	for i, s := range []*side{&j.left, &j.right} {
		part := d.Part(i) // State of earlier releases is in this key range, whose join keys have no Bloom filters.
		if !part.Used() {
			part = d.Part(state.GroupedParts + i)
		}
		s.rows.Attach(part)
	}
}

// Evict implements Evictor.
func (j *Join) Evict() {
	for _, s := range []*side{&j.left, &j.right} {
		if s.rows.Memory() > 0 { // the left side of a Lookup has neither rows nor a place for them
			s.rows.Evict()
		}
		s.touched, s.oldDegrees = nil, nil
		s.marks.release()
	}
}

// Attach implements Evictor.
func (a *Aggregate) Attach(d Disk) {
	a.store.attach(d)
	for i, acc := range a.accs {
		if h, ok := acc.(multisetAccumulator); ok {
			h.set().Attach(d.pages)
		}
		if a.distinct[i] != nil {
			a.distinct[i].cold = d.Part(firstDistinctPart + i)
		}
	}
}

// Evict implements Evictor.
func (a *Aggregate) Evict() {
	for _, d := range a.distinct {
		if d != nil {
			d.evict(&a.groups)
		}
	}
	if len(a.spec.Keys) > 0 {
		a.store.evict()
	} else {
		a.store.evictSingleGroup()
	}
}

func (a *Aggregate) table() *state.Table { return &a.groups }

// appendGroup encodes a group's fixed-size state (its words), and then what those words only point to: the multiset of an aggregate such as
// min, and a sum of floats that has outgrown its words. The result that the group has last emitted follows. Where equal keys can look
// different, as 1.0 and 1.00 do, the record ends with the form that is shown and with the forms (spellings) that the group's rows have.
func (a *Aggregate) appendGroup(dst []byte, g uint32) []byte {
	words := a.words[int(g)*a.stride:][:a.stride]
	for _, w := range words {
		dst = binary.AppendVarint(dst, w)
	}
	for i, acc := range a.accs {
		switch own := words[a.states[i].offset:]; acc := acc.(type) {
		case multisetAccumulator:
			dst = acc.set().AppendSet(dst, uint32(own[0]))
		case floatSum:
			if p, isWide := wideSpanOf(own); isWide {
				dst = appendSpan(dst, &a.bytes, p)
			}
		}
	}
	dst = appendSpan(dst, &a.bytes, a.emitted[g])
	if a.outputKeyCodec == nil {
		return dst
	}
	return appendSpellings(appendSpan(dst, &a.bytes, a.outputKeys[g]), &a.spellings, g)
}

func (a *Aggregate) readGroup(g uint32, r *recordReader) {
	a.extendGroups()
	words := a.words[int(g)*a.stride:][:a.stride]
	for i := range words {
		words[i] = r.int()
	}
	for i, acc := range a.accs {
		switch own := words[a.states[i].offset:]; acc := acc.(type) {
		case multisetAccumulator:
			own[0] = int64(r.set(acc.set()))
		case floatSum:
			if own[0] == wideSum {
				own[1] = int64(r.span(&a.bytes).word())
			}
		}
	}
	a.emitted[g] = r.span(&a.bytes)
	if a.outputKeyCodec != nil {
		a.outputKeys[g] = r.span(&a.bytes)
		r.spellings(&a.spellings, g)
	}
}

func (a *Aggregate) freeGroup(g uint32) {
	words := a.words[int(g)*a.stride:][:a.stride]
	for i, acc := range a.accs {
		switch acc := acc.(type) {
		case multisetAccumulator:
			acc.drop(words[a.states[i].offset:])
		case floatSum:
			clearSum(&a.bytes, words[a.states[i].offset:])
		}
	}
	clear(words)
	freeSpan(&a.bytes, &a.emitted[g])
	if a.outputKeyCodec != nil {
		freeSpan(&a.bytes, &a.outputKeys[g])
		a.spellings.forget(g)
	}
}

func (a *Aggregate) clearGroups() {
	a.groups, a.bytes, a.spellings = state.Table{}, state.Arena{}, spellings{}
	a.words, a.outputKeys, a.emitted, a.touched = nil, nil, nil, nil
	a.marks.release()
	a.extendGroups()
	for _, acc := range a.accs {
		if h, ok := acc.(multisetAccumulator); ok {
			h.set().Reset()
		}
	}
}

// evict moves each value to disk by itself, so a group may have more of them than memory holds.
func (d *distinctSet) evict(groups *state.Table) {
	values := d.values.Used()
	d.values.SortIDs(values)
	for _, v := range values {
		if d.counts[v] != 0 {
			key := d.values.Key(v)
			d.cold.Add(groups.Key(binary.LittleEndian.Uint32(key)), key[groupPrefix:], d.counts[v], 0)
		}
	}
	d.cold.Commit()
	d.clear()
}

func (d *distinctSet) clear() { d.values, d.counts, d.zero = state.Table{}, nil, nil }

// fetch reads back from disk the counts of the values in d.ids. A value whose count in memory is not zero has no count on disk.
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

// dropOrphans removes the values in memory whose groups are gone.
func (d *distinctSet) dropOrphans(groups *state.Table) {
	for _, v := range d.values.Used() {
		if !groups.Has(binary.LittleEndian.Uint32(d.values.Key(v))) {
			d.counts[v] = 0
			d.values.Delete(v)
		}
	}
}

// Attach implements Evictor.
func (m *Multiplicity) Attach(d Disk) { m.store.attach(d) }

// Evict implements Evictor.
func (m *Multiplicity) Evict() { m.store.evict() }

func (m *Multiplicity) table() *state.Table { return &m.rows }

// countsOf returns how often a row occurs in each input, followed by how often it was emitted.
func (m *Multiplicity) countsOf(id uint32) []int64 {
	return m.counts[int(id)*(m.spec.Inputs+1):][:m.spec.Inputs+1]
}

func (m *Multiplicity) appendGroup(dst []byte, id uint32) []byte {
	for _, count := range m.countsOf(id) {
		dst = binary.AppendVarint(dst, count)
	}
	return appendSpellings(appendSpan(dst, &m.bytes, m.outputRows[id]), &m.spellings, id)
}

func (m *Multiplicity) readGroup(id uint32, r *recordReader) {
	m.extendRows()
	counts := m.countsOf(id)
	for i := range counts {
		counts[i] = r.int()
	}
	m.outputRows[id] = r.span(&m.bytes)
	r.spellings(&m.spellings, id)
}

func (m *Multiplicity) freeGroup(id uint32) {
	clear(m.countsOf(id))
	freeSpan(&m.bytes, &m.outputRows[id])
	m.spellings.forget(id)
}

func (m *Multiplicity) clearGroups() {
	m.rows, m.bytes, m.spellings = state.Table{}, state.Arena{}, spellings{}
	m.counts, m.outputRows, m.touched = nil, nil, nil
	m.marks.release()
}

// Attach implements Evictor.
func (s *sortedGroups) Attach(d Disk) {
	s.store.attach(d)
	for _, in := range s.inputs {
		in.rows.Attach(d.pages)
	}
}

// Evict implements Evictor.
func (s *sortedGroups) Evict() { s.store.evict() }

func (s *sortedGroups) table() *state.Table { return &s.groups }

func (s *sortedGroups) appendGroup(dst []byte, g uint32) []byte {
	for _, in := range s.inputs {
		dst = in.rows.AppendSet(dst, in.roots[g])
	}
	return binary.AppendVarint(dst, b2i(s.failing[g]))
}

func (s *sortedGroups) readGroup(g uint32, r *recordReader) {
	for _, in := range s.inputs {
		in.roots = extend(in.roots, s.groups.IDs())
		in.roots[g] = r.set(&in.rows)
	}
	if isFailing := r.int() != 0; !isFailing {
		return
	}
	if s.failing == nil {
		s.failing = map[uint32]bool{}
	}
	s.failing[g] = true
}

func (s *sortedGroups) freeGroup(g uint32) {
	for _, in := range s.inputs {
		in.rows.Clear(in.roots[g])
		in.roots[g] = 0
	}
	delete(s.failing, g)
}

func (s *sortedGroups) clearGroups() {
	s.groups, s.slots, s.failing = state.Table{}, nil, nil
	s.keys, s.encoded = state.Rows{}, state.Rows{}
	for _, in := range s.inputs {
		in.roots, in.arrived, in.staged, in.scratch = nil, nil, nil, scratch{}
		in.rows.Reset()
	}
}

func (t *TopK) appendGroup(dst []byte, g uint32) []byte {
	return appendSpan(t.sortedGroups.appendGroup(dst, g), &t.bytes, t.emitted[g])
}

func (t *TopK) readGroup(g uint32, r *recordReader) {
	t.sortedGroups.readGroup(g, r)
	t.emitted = extend(t.emitted, t.groups.IDs())
	t.emitted[g] = r.span(&t.bytes)
}

func (t *TopK) freeGroup(g uint32) {
	t.sortedGroups.freeGroup(g)
	freeSpan(&t.bytes, &t.emitted[g])
}

func (t *TopK) clearGroups() {
	t.sortedGroups.clearGroups()
	t.emitted, t.bytes = nil, state.Arena{}
}
