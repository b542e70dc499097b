package processors

// The optional interfaces in this file speed up a fill, which is a circuit's first computation from the rows that its inputs already have. An
// operator is correct without them.

// Replayer is a Stateful operator that can reproduce its whole output from its state. A new circuit may take such state over from an old one.
type Replayer interface {
	Stateful
	// Replays reports whether this operator's state is sufficient for Replay.
	Replays() bool
	// Replay passes the operator's whole output to yield in pieces. Each piece is valid only during the call.
	Replay(yield func(Batch) error) error
}

// Loader is a Replayer that can build its state from the existing rows of its input without computing any output.
type Loader interface {
	Replayer
	// Load adds input that has no retractions to the state. The caller must call Replay after the last Load, before any Step or Checkpoint.
	Load(in []Batch) error
}

// Monotone is an operator whose output only grows when certain inputs grow.
type Monotone interface {
	// Monotone reports whether rows inserted into an input never retract a row of the output.
	Monotone(input int) bool
}
