package session

import "time"

// Meter collects the metrics of the statements of all sessions. Its methods must be fast and safe for concurrent use.
type Meter interface {
	// Ran is told how long a statement took, until its last row was taken.
	Ran(time.Duration)
	// Committed is told how long the commit of an implicit transaction took.
	Committed(time.Duration)
	// Failed is told each error of parsing, planning, running and committing.
	Failed(error)
}

type noMeter struct{}

func (noMeter) Ran(time.Duration)       {}
func (noMeter) Committed(time.Duration) {}
func (noMeter) Failed(error)            {}
