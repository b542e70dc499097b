package op

import "github.com/miracledb/miracledb/processors/state"

// Buffering is an operator that encodes its input in buffers, whose size follows that of the rows.
type Buffering interface {
	// FreeBuffers returns the large buffers to a shared pool, so that an idle view does not hold them. It is called between steps.
	FreeBuffers()
}

// FreeBuffers implements Buffering.
func (a *Aggregate) FreeBuffers() {
	a.keys.Free()
	a.outputKeyRows.Free()
	a.results.Free()
	for _, d := range a.distinct {
		if d != nil {
			d.rows.Free()
		}
	}
}

// FreeBuffers implements Buffering.
func (c *Closing) FreeBuffers() { c.Windows[0].FreeBuffers() }

// FreeBuffers implements Buffering.
func (j *Join) FreeBuffers() {
	for _, s := range []*side{&j.left, &j.right} {
		s.keyRows.Free()
		s.encoded.Free()
	}
}

// FreeBuffers implements Buffering.
func (m *Multiplicity) FreeBuffers() {
	m.keys.Free()
	m.encodedOutput.Free()
}

// FreeBuffers implements Buffering.
func (s *sortedGroups) FreeBuffers() {
	s.keys.Free()
	s.encoded.Free()
	for _, in := range s.inputs {
		if len(in.scratch.block) == 0 { // Otherwise a change that comes in chunks may still refer to it.
			in.scratch.block = state.FreeBuffer(in.scratch.block)
		}
	}
}

// FreeBuffers implements Buffering.
func (t *Threshold) FreeBuffers() { t.encoded.Free() }

// FreeBuffers implements Buffering.
func (d *Derivations) FreeBuffers() { d.encoded.Free() }

// FreeBuffers implements Buffering.
func (r *Recompute) FreeBuffers() { r.encoded.Free() }
