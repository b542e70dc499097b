package schema

import (
	"context"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
)

// This file has what the compatibility checks of Avro, JSON Schema and Protobuf share: a budget of steps (work), the reasons why a reader's
// schema cannot read a writer's data (fault), and a cache of the subschemas that were compared (comparison).

const (
	// MaxSteps is the budget for a call of Follow, about half a second. A step is one keyword, field or branch. A budget is needed because
	// nested unions multiply the work, and a transitive level compares with every earlier version.
	MaxSteps = 2_000_000
	// pairWork is the number of steps that an entry of the cache costs, so that the budget bounds memory too.
	pairWork = 10
	// maxNesting bounds the recursion. Two recursive schemas whose cycles have coprime lengths nest as deep as the product of those
	// lengths.
	maxNesting = 5_000
	// maxFaults bounds the faults that one comparison reports, and maxFaultText the bytes of a fault's place and of its text.
	maxFaults    = 10
	maxFaultText = 500
)

// work is the budget of one call of Follow: steps at its start, and left at present. err is set once the comparison must stop.
type work struct {
	ctx         context.Context
	steps, left int
	err         error
}

// givenUp is the result of a comparison that was abandoned because work.err is set. Follow returns that error instead.
var givenUp = []fault{{text: "given up"}}

// spend reports whether n more steps may be done.
func (w *work) spend(n int) bool {
	if w.err != nil {
		return false
	}
	before := w.left
	if w.left -= n; w.left < 0 {
		w.err = errs.New(errs.Limit, "the schemas are too large to compare: it takes more than %d steps", w.steps)
	} else if before>>12 != w.left>>12 { // The context is checked once in 4,096 steps.
		w.err = w.ctx.Err()
	}
	return w.err == nil
}

// fault is a reason why one schema cannot read data of another, with the place in the schemas where it applies.
type fault struct {
	at   *place
	text string
}

// place is a path into a schema, such as /fields/id/items, as a linked list of steps from the outermost one.
type place struct {
	step   string
	within *place
}

// under returns the faults of a subschema with the step that leads to that subschema added before their places.
func under(step string, faults []fault) []fault {
	out := make([]fault, len(faults))
	for i, f := range faults {
		out[i] = fault{&place{step, f.at}, f.text}
	}
	return out
}

// add appends to faults, and drops what exceeds maxFaults.
func add(faults []fault, more ...fault) []fault {
	return append(faults, more[:min(len(more), maxFaults-len(faults))]...)
}

// here returns a fault of the subschemas that are being compared. The callers add its place with under.
func here(text string) fault { return fault{text: text} }

// String writes "place: text".
func (f fault) String() string {
	var b strings.Builder
	for at := f.at; at != nil && b.Len() < maxFaultText; at = at.within {
		b.WriteString(at.step)
	}
	if b.Len() > maxFaultText {
		return cut(b.String()) + "...: " + cut(f.text)
	}
	if b.Len() > 0 {
		b.WriteString(": ")
	}
	return b.String() + cut(f.text)
}

func cut(s string) string { return strings.ToValidUTF8(s[:min(len(s), maxFaultText)], "") }

// pair is a subschema of the reader and one of the writer. Both are pointers, so pairs are compared by identity.
type pair struct{ reader, writer any }

// comparison caches the result for each pair of subschemas, which also ends the recursion in recursive schemas.
type comparison struct {
	*work
	found map[pair][]fault // A pair without faults is compatible.
	// compatible lists the pairs that found has without faults, oldest first. It includes the pairs that are still being compared.
	compatible []pair
	nesting    int
}

func newComparison(w *work) *comparison { return &comparison{work: w, found: map[pair][]fault{}} }

// once returns the cached faults of a pair, or calls compare. A recursive schema meets a pair again while it is being compared, and the
// pair is then assumed to be compatible. If it has faults after all, the pairs that were found compatible meanwhile leave the cache, since
// they may rest on that assumption. Cached faults stay, because the assumption never causes a fault.
func (c *comparison) once(p pair, compare func() []fault) []fault {
	if faults, done := c.found[p]; done {
		return faults
	}
	if !c.spend(pairWork) {
		return givenUp
	}
	c.nesting++
	if c.nesting > maxNesting {
		c.err = errs.New(errs.Limit, "the schemas are nested more than %d deep", maxNesting)
	}
	defer func() { c.nesting-- }()
	since := len(c.compatible)
	c.found[p], c.compatible = nil, append(c.compatible, p)
	faults := compare()
	if len(faults) > 0 {
		for _, q := range c.compatible[since:] {
			delete(c.found, q)
		}
		c.found[p], c.compatible = faults, c.compatible[:since]
	}
	return faults
}
