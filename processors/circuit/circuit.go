package circuit

import (
	"slices"
	"sync/atomic"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// Wire is the output of a node in a Graph.
type Wire int

// Graph is a circuit being built. The zero Graph is empty.
type Graph struct {
	// Variant names what the results depend on beside the operators' descriptions (labels), such as a time zone. Circuits of different
	// variants share no state.
	Variant string

	nodes  []node
	labels int
}

// LabelBytes is the total size of the texts (labels) that describe the operators.
func (g *Graph) LabelBytes() int { return g.labels }

// node is an operator of the circuit, or an input that supplies the changes of a relation.
type node struct {
	operator            processors.Operator // nil for an input
	relation            delta.RelationID    // the relation that an input reads
	columns             []int               // the columns that an input takes, or nil for all
	inputRows           arrow.Record        // the rows of an input in the running step, with all columns
	key                 *key                // the primary key of an input's relation, or nil
	width               rowWidth            // the width of an input's rows after its maps
	inputs              []Wire
	readers             int // how often its output is an input of a node, plus 1 for the circuit's output
	label               string
	rows                int64       // the number of rows emitted in all steps
	usage               Usage       // the time taken in all steps
	inherited           bool        // its state comes from another circuit
	memory              limit.Bytes // the size of its state when last measured
	usesDisk            bool        // it has a store on disk, and may have evicted state there
	diskBytesRead       int         // the bytes that it has read from disk
	memoryAfterEviction limit.Bytes // what stayed in memory at the last eviction
	saver               op.Saver    // writes its checkpoints incrementally
	// firstRow is the index of the first row being processed, while the operator takes a batch of input a few rows at a time: see
	// stepInSlices.
	firstRow int
	// needsSingleBatch says that the node's output must not be passed on in several pieces, because a later operator needs the whole tick at
	// once. reachesState says that some later operator has state.
	needsSingleBatch, reachesState bool
	// stepsEarly says that the node helps to compute the right input of an op.Lookup or an op.Threshold, such as a table or the clock. That
	// input must be complete before any left row arrives, so the node is stepped early.
	stepsEarly bool
	// loop is the last node of the recursive query to which the node belongs, or 0: see loop.go.
	loop Wire
	// stepping is set during the operator's Step, when its state cannot be evicted.
	stepping bool
	// hasRightInput is set once the operator has received its right input together with a part of its left input in the running step, so that it
	// does not receive that input twice: see takesRightFirst.
	hasRightInput bool
}

// Input adds a node that supplies the changes of a relation, with the given columns in that order, or with all columns if columns is nil.
// label names the node for EXPLAIN.
func (g *Graph) Input(relation delta.RelationID, columns []int, label string) Wire {
	g.nodes = append(g.nodes, node{relation: relation, columns: columns, label: label})
	return Wire(len(g.nodes) - 1)
}

// Scans returns the number of inputs that read a relation.
func (g *Graph) Scans(relation delta.RelationID) (n int) {
	for i := range g.nodes {
		if g.nodes[i].operator == nil && g.nodes[i].relation == relation {
			n++
		}
	}
	return n
}

// Add adds an operator. The label must describe completely what it computes from which columns, because the labels make up the plan's hash.
func (g *Graph) Add(operator processors.Operator, label string, inputs ...Wire) Wire {
	for _, w := range inputs {
		g.nodes[w].readers++
	}
	g.labels += len(label)
	g.nodes = append(g.nodes, node{operator: operator, inputs: inputs, label: label})
	return Wire(len(g.nodes) - 1)
}

// Circuit implements processors.Circuit.
type Circuit struct {
	variant string

	nodes        []node
	order        []int // the indexes of the nodes, in the order in which they are stepped
	output       Wire
	view         delta.RelationID
	schema       *arrow.Schema
	planHash     uint64
	position     delta.Position
	broken       error // the failure after which the state is undefined, or nil
	consolidator *op.Consolidator
	step         op.Reporting // the fault sink and the memory meter of the running step
	memory       limit.Bytes  // the size of the state of all nodes
	disk         Disk
	filling      bool         // set during Fill
	waitingRows  atomic.Int64 // see WaitingRows
	sizes        Sizes
	outputPiece  limit.Bytes  // the Piece that SetSizes was given, which sizes.Piece may exceed
	accumulated  accumulation // the inputs of operators that wait until a change is complete
	tail         tail         // the maps and filters with which the circuit ends
}

// New returns an empty circuit for a view. The view's rows are the output of the node output, and have the given schema.
func New(g *Graph, output Wire, view delta.RelationID, schema *arrow.Schema) (*Circuit, error) {
	merge, err := op.NewConsolidator(schema)
	if err != nil {
		return nil, err
	}
	c := &Circuit{variant: g.Variant, nodes: g.nodes, output: output, view: view, schema: schema, consolidator: merge}
	c.nodes[output].readers++
	c.planHash = c.hash()
	c.connectFaults()
	c.assumeWidths()
	c.planPieces()
	return c, nil
}

// Inputs implements processors.Circuit.
func (c *Circuit) Inputs() []delta.RelationID {
	var ids []delta.RelationID
	for _, n := range c.nodes {
		if n.operator == nil && !slices.Contains(ids, n.relation) {
			ids = append(ids, n.relation)
		}
	}
	return ids
}

// Position implements processors.Circuit.
func (c *Circuit) Position() delta.Position { return c.position }

// Skip moves the circuit to the end of a tick whose Step would change nothing.
func (c *Circuit) Skip(to delta.Position) { c.position = to }

// View returns the relation whose deltas the circuit computes.
func (c *Circuit) View() delta.RelationID { return c.view }

// Consolidate adds up the weights of equal rows, so that the concatenated results of several steps become the result of one step.
func (c *Circuit) Consolidate(b processors.Batch) processors.Batch {
	return c.consolidator.Consolidate(b)
}

// Schema is the view's columns.
func (c *Circuit) Schema() *arrow.Schema { return c.schema }

// measure updates the size of a node's state, and returns by how much it has grown.
func (c *Circuit) measure(n *node) (grown limit.Bytes) {
	if s, ok := n.operator.(processors.Stateful); ok {
		_, memory := s.Size()
		grown, n.memory = memory-n.memory, memory
		c.memory += grown
	}
	return grown
}

// Memory is the size of the circuit's state.
func (c *Circuit) Memory() limit.Bytes { return c.memory }

// Discard frees the state. The circuit returns reason from then on.
func (c *Circuit) Discard(reason error) {
	c.accumulated.close()
	c.nodes, c.consolidator, c.memory, c.broken = nil, nil, 0, reason
}

// input selects the columns that an input node takes from a change of its relation. It remembers the whole rows for describing faults.
func (n *node) input(d processors.Batch) (processors.Batch, error) {
	if d.Len() == 0 {
		return processors.Batch{}, nil
	}
	for _, c := range n.columns {
		if c >= int(d.Rows.NumCols()) {
			return processors.Batch{}, errs.New(errs.Internal, "a delta of relation %d has %d columns, but column %d is wanted", n.relation, d.Rows.NumCols(), c+1)
		}
	}
	n.inputRows = d.Rows
	if n.key != nil {
		n.key.rows, n.key.indexes = d.Rows, n.key.columns
	}
	return op.Columns(d, n.columns), nil
}

// Node describes one node for EXPLAIN.
type Node struct {
	Label     string
	Inputs    []Wire
	Entries   int         // the number of entries in a stateful operator
	Memory    limit.Bytes // 0 for an operator without state
	Rows      int64       // the number of rows emitted since the circuit was opened
	Usage     Usage       // the time taken since then: see WithStopwatch
	Inherited bool        // see Inherit
}

// Nodes describes the circuit: the output is the last node's.
func (c *Circuit) Nodes() []Node {
	out := make([]Node, len(c.nodes))
	for i, n := range c.nodes {
		out[i] = Node{Label: n.label, Inputs: n.inputs, Rows: n.rows, Usage: n.usage, Inherited: n.inherited}
		if s, ok := n.operator.(processors.Stateful); ok {
			out[i].Entries, out[i].Memory = s.Size()
		}
	}
	return out
}
