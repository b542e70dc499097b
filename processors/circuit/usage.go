package circuit

import (
	"context"
	"time"
)

// Usage is time that work has taken: on a processor, and by the wall clock.
type Usage struct{ CPU, Elapsed time.Duration }

// Add returns the sum of two usages.
func (u Usage) Add(v Usage) Usage { return Usage{u.CPU + v.CPU, u.Elapsed + v.Elapsed} }

// Sub returns the difference of two usages.
func (u Usage) Sub(v Usage) Usage { return Usage{u.CPU - v.CPU, u.Elapsed - v.Elapsed} }

// Stopwatch returns the usage of the calling goroutine since some earlier moment. A circuit reads no clock of its own, and only reports what
// the stopwatch says in Node.Usage: no result and no checkpoint depends on it.
type Stopwatch func() Usage

type stopwatchKey struct{}

// WithStopwatch returns a context under which circuits time their operators.
func WithStopwatch(ctx context.Context, s Stopwatch) context.Context {
	return context.WithValue(ctx, stopwatchKey{}, s)
}

// operatorTimer divides the time of a step among the operators, with one reading of the stopwatch for each.
type operatorTimer struct {
	read Stopwatch // nil if nothing is timed
	last Usage
}

func startOperatorTimer(ctx context.Context) (l operatorTimer) {
	if l.read, _ = ctx.Value(stopwatchKey{}).(Stopwatch); l.read != nil {
		l.last = l.read()
	}
	return l
}

// charge adds the time since the previous reading of the stopwatch to a node.
func (l *operatorTimer) charge(n *node) {
	if l.read != nil {
		now := l.read()
		n.usage, l.last = n.usage.Add(now.Sub(l.last)), now
	}
}
