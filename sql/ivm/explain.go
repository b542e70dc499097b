package ivm

import (
	"fmt"
	"strings"
	"time"

	"github.com/miracledb/miracledb/processors/circuit"
)

// This file produces the text that EXPLAIN shows for a view: its class, its tree of operators with their state and load, and its warnings.

// Nodes describes the operators as they are now.
func (p *Program) Nodes() []circuit.Node { return p.graph.Nodes() }

// Activity is what a node of a circuit has done lately: the rows per second that it has put out, and its time in an average step.
type Activity struct {
	Rate   float64
	OwnLag time.Duration
}

// ExplainNew is like Explain for a view that has no rows yet. It omits the sizes of the state, and adds a line that says whether the state
// is bounded.
func ExplainNew(p *Program) string {
	nodes := p.Nodes()
	for i := range nodes {
		nodes[i].Memory = 0
	}
	verdict := "bounded by the rows of tables and views, by the number of keys, or by time"
	switch {
	case len(p.Unbounded) > 0:
		verdict = "unbounded"
	case p.Class == Recompute:
		verdict = "the whole result, which is computed again when an input changes"
	}
	return ExplainAt(p, nodes, nil) + "State: " + verdict + "\n"
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }

// Explain returns the text of ExplainAt for the Program's current operators, without rates and timings.
func Explain(p *Program) string { return ExplainAt(p, p.Nodes(), nil) }

// ExplainAt describes a Program as text: its class, its operators from the output down, and its warnings. nodes is a result of Program.Nodes,
// and activity is nil or has the rates and timings of each node. ExplainAt does not touch the circuit, so any goroutine may call it.
func ExplainAt(p *Program, nodes []circuit.Node, activity []Activity) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Circuit (%s", p.Class)
	if p.Reason != "" {
		fmt.Fprintf(&b, ": %s", p.Reason)
	}
	b.WriteString(")\n")
	shown := map[circuit.Wire]bool{}
	var show func(w circuit.Wire, depth int)
	show = func(w circuit.Wire, depth int) {
		n := nodes[w]
		fmt.Fprintf(&b, "%s-> #%d %s", strings.Repeat("  ", depth+1), w, formatLabel(n.Label))
		if n.Memory > 0 {
			fmt.Fprintf(&b, "  [state: %d entries, %s]", n.Entries, n.Memory)
		}
		if n.Inherited {
			b.WriteString("  [state reused]")
		}
		if activity != nil {
			fmt.Fprintf(&b, "  [%.1f rows/s]", activity[w].Rate)
		}
		if activity != nil && len(n.Inputs) > 0 {
			fmt.Fprintf(&b, "  [own lag: %.3f ms, CPU: %.3f ms]", milliseconds(activity[w].OwnLag), milliseconds(n.Usage.CPU))
		}
		if shown[w] && len(n.Inputs) > 0 {
			b.WriteString("  (shared, see above)\n")
			return
		}
		b.WriteString("\n")
		shown[w] = true
		for _, in := range n.Inputs {
			show(in, depth+1)
		}
	}
	show(circuit.Wire(len(nodes)-1), 0)
	for _, warning := range p.Unbounded {
		fmt.Fprintf(&b, "Warning: %s\n", warning)
	}
	return b.String()
}
