package schema

import (
	"context"
	"fmt"
)

// Level is the compatibility level of a subject. It says which schemas may be registered as the subject's next version.
type Level string

// The levels, by the names of Confluent's API. Backward: the new schema reads what its predecessor wrote. Forward: the
// predecessor reads what the new one writes. Full: both. Transitive: not the newest predecessor alone, but all.
const (
	None               Level = "NONE"
	Backward           Level = "BACKWARD"
	BackwardTransitive Level = "BACKWARD_TRANSITIVE"
	Forward            Level = "FORWARD"
	ForwardTransitive  Level = "FORWARD_TRANSITIVE"
	Full               Level = "FULL"
	FullTransitive     Level = "FULL_TRANSITIVE"
)

// Known reports whether l is one of the levels.
func (l Level) Known() bool {
	switch l {
	case None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive:
		return true
	}
	return false
}

// Transitive reports whether a schema is compared with all before it.
func (l Level) Transitive() bool {
	return l == BackwardTransitive || l == ForwardTransitive || l == FullTransitive
}

func (l Level) backward() bool {
	return l == Backward || l == BackwardTransitive || l == Full || l == FullTransitive
}

func (l Level) forward() bool {
	return l == Forward || l == ForwardTransitive || l == Full || l == FullTransitive
}

// Follow returns the reasons why next may not be registered after history (oldest first) at a level. If there are none, it may. steps is
// the budget of work, usually MaxSteps. Errors: Limit, if the budget runs out or the schemas nest too deep; the context's.
func Follow(ctx context.Context, steps int, l Level, next *Schema, history []*Schema) (faults []string, err error) {
	if l == None || len(history) == 0 {
		return nil, nil
	}
	if !l.Transitive() {
		history = history[len(history)-1:]
	}
	w := &work{ctx: ctx, steps: steps, left: steps}
	for i := len(history) - 1; i >= 0 && len(faults) == 0; i-- {
		if l.backward() {
			faults = append(faults, why("the new schema cannot read data written with an earlier one", reads(w, next, history[i]))...)
		}
		if l.forward() {
			faults = append(faults, why("an earlier schema cannot read data written with the new one", reads(w, history[i], next))...)
		}
		if w.err != nil {
			return nil, w.err
		}
	}
	return faults, nil
}

func why(what string, faults []fault) []string {
	out := make([]string, len(faults))
	for i, f := range faults {
		out[i] = what + ": " + f.String()
	}
	return out
}

// reads returns the reasons why reader cannot read data that was written with writer. The result is meaningless if w.err is set.
func reads(w *work, reader, writer *Schema) []fault {
	if reader.Type != writer.Type {
		return []fault{here(fmt.Sprintf("the types are %s and %s", reader.Type, writer.Type))}
	}
	switch reader.Type {
	case Avro:
		return avroReads(w, reader.Avro, writer.Avro)
	case Protobuf:
		return protobufReads(w, reader.File, writer.File)
	}
	return jsonReads(w, reader.bundled, writer.bundled)
}
