package ivm

// IsStream reports whether the view can be stored as a stream: it never retracts a row, and its rows are events or closed windows, so that
// a circuit which has lost its state can still append to them.
func (p *Program) IsStream() bool {
	if !p.AppendOnly {
		return false
	}
	shape := p.continuation().shape
	return shape == eventRows || shape == finalRows
}
