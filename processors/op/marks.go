package op

// marks remembers which ids the current pass over some changes has touched. Each id has the number of the last pass that touched it, so
// a new pass costs nothing for the ids that it does not touch. The zero value is empty.
type marks struct {
	lastPass []uint32
	pass     uint32
}

// beginPass forgets all marks.
func (m *marks) beginPass() {
	m.pass++
	if m.pass == 0 { // At a thousand passes a second the numbers run out in 50 days, and old marks would then seem current.
		clear(m.lastPass)
		m.pass = 1
	}
}

// extendTo makes room for the ids below n.
func (m *marks) extendTo(n int) { m.lastPass = extend(m.lastPass, n) }

// mark marks an id, and reports whether the current pass had not touched it before.
func (m *marks) mark(id uint32) (isNew bool) {
	if m.lastPass[id] == m.pass {
		return false
	}
	m.lastPass[id] = m.pass
	return true
}

// release frees the memory. It may be called between two passes.
func (m *marks) release() { m.lastPass = nil }

func (m *marks) memory() int64 { return int64(cap(m.lastPass)) * 4 }
