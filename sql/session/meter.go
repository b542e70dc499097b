package session

import "time"

// Meter collects the metrics of the statements of all sessions. Its methods must be fast and safe for concurrent use.
type Meter interface {
	// Ran records how long a statement took, until its last row was read.
	Ran(time.Duration)
	// Committed records how long the commit of an implicit transaction took.
	Committed(time.Duration)
	// Failed records an error in parsing, planning, running or committing a statement.
	Failed(error)
}

type noMeter struct{}

func (noMeter) Ran(time.Duration)       {}
func (noMeter) Committed(time.Duration) {}
func (noMeter) Failed(error)            {}
