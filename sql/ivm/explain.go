package ivm

import (
	"fmt"
	"strings"

	"github.com/miracledb/miracledb/processors/circuit"
)

// Nodes describes the operators as they are now.
func (p *Program) Nodes() []circuit.Node { return p.graph.Nodes() }

// Explain is ExplainAt for the Program as it is now, without rates.
func Explain(p *Program) string { return ExplainAt(p, p.Nodes(), nil) }

// ExplainAt is the Program as text: its class, the operators from the output down with the size of their state and the rows per second
// that they put out, and its warnings. It does not touch the circuit, so any goroutine may call it.
func ExplainAt(p *Program, nodes []circuit.Node, rates []float64) string {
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
		fmt.Fprintf(&b, "%s-> #%d %s", strings.Repeat("  ", depth+1), w, readable(n.Label))
		if n.Memory > 0 {
			fmt.Fprintf(&b, "  [state: %d entries, %s]", n.Entries, n.Memory)
		}
		if n.Inherited {
			b.WriteString("  [state reused]")
		}
		if rates != nil {
			fmt.Fprintf(&b, "  [%.1f rows/s]", rates[w])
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
