package processors

// The interfaces in this file make a circuit's first computation cheaper. An operator is correct without them.

// Replayer is a Stateful operator that can reproduce its whole output from its state. A new circuit may take such state over from an old one.
type Replayer interface {
	Stateful
	// Replays reports whether this operator keeps all that Replay needs.
	Replays() bool
	// Replay yields the operator's whole output in pieces, which yield borrows.
	Replay(yield func(Batch) error) error
}

// Loader is a Replayer that can take its first input without computing any output.
type Loader interface {
	Replayer
	// Load takes inputs without retractions. Replay follows the last Load, before any Step or Checkpoint.
	Load(in []Batch) error
}

// Monotone is an operator whose output only grows when certain inputs grow.
type Monotone interface {
	// Monotone reports whether rows inserted into an input never retract a row of the output.
	Monotone(input int) bool
}
