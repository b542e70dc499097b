package ivm

// IsStream reports whether the view can be stored as a stream: it never retracts a row, and its rows are events or closed windows, so that
// a circuit which has lost its state can still append to them.
func (p *Program) IsStream() bool {
	if !p.AppendOnly {
		return false
	}
	// With the shape eventRows each row comes from one event, and with finalRows each row is emitted once, when the watermark has passed it.
	shape := p.continuation().shape
	return shape == eventRows || shape == finalRows
}
