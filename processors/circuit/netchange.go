package circuit

import (
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// A large change passes through the circuit in pieces, to bound memory. Between two pieces, an operator passes through states that exist
// neither before nor after the step. That costs little unless an operator multiplies rows: the new rows of one side of a join may have far
// more partners among the old rows of the other than the join ever has. Such an operator therefore accumulates its inputs until they are
// complete, and then takes their net change in chunks. Each pair that it forms existed before the step, or exists after it.
//
// A window function or a correlated subquery accumulates its input too, and takes it sorted by group. A chunk in any other order would touch
// rows all over the groups, and change the results around each of those rows. So does a top-n or an aggregate whose groups of rows are on
// disk, because each chunk would read them all.

// Change says what the rows on a wire may do in a step. Each kind includes the kinds before it.
type Change uint8

const (
	// Unchanged means that the wire has no rows.
	Unchanged Change = iota
	// Inserts means that all weights are positive.
	Inserts
	// Retracts means that weights may be negative too.
	Retracts
	// Transient means that rows may be inserted and retracted again, which exist neither before nor after the step.
	Transient
)

// accumulation has the operators' inputs that wait until a change is complete. The change may span several calls of Step (see BeginParts).
type accumulation struct {
	// waits says which nodes accumulate their inputs. It is nil until a change is divided.
	waits []bool
	// inputs has, by node, an accumulator for each input that has had rows. bytes is their memory.
	inputs map[int][]*accumulator
	bytes  int
	// hasMoreParts is set while more parts of the change will follow.
	hasMoreParts bool
}

func (a *accumulation) close() {
	for _, inputs := range a.inputs {
		closeAll(inputs)
	}
	*a = accumulation{}
}

func closeAll(list []*accumulator) {
	for _, a := range list {
		a.close()
	}
}

// BeginParts says that the following steps are parts of one change, up to the first step after EndParts. changeOf describes the whole change
// of each input. The results of those steps add up to the view's change, and the last may have most of it.
func (c *Circuit) BeginParts(changeOf func(delta.RelationID) Change) {
	c.accumulated.waits, c.accumulated.hasMoreParts = c.findWaiting(changeOf), true
}

// EndParts says that the next step is the last part.
func (c *Circuit) EndParts() { c.accumulated.hasMoreParts = false }

// findWaiting returns, for each node, whether it must accumulate its inputs.
func (c *Circuit) findWaiting(changeOf func(delta.RelationID) Change) []bool {
	changes, waits := make([]Change, len(c.nodes)), make([]bool, len(c.nodes))
	for i := range c.nodes {
		n := &c.nodes[i]
		if n.operator == nil {
			changes[i] = changeOf(n.relation)
			continue
		}
		if n.loop != 0 { // A recursive query orders its changes itself, and passes on their net change.
			changes[i] = Retracts
			continue
		}
		sides, retractsOnInsert := 0, false // sides counts the inputs that change.
		for k, w := range n.inputs {
			if changes[w] != Unchanged {
				sides++
				changes[i] = max(changes[i], changes[w])
				retractsOnInsert = retractsOnInsert || n.retractsOnInsert(k)
			}
		}
		switch n.baseOperator().(type) {
		case *op.Join, *op.Regroup:
			orderMatters := changes[i] == Retracts && (sides > 1 || retractsOnInsert)
			waits[i] = len(n.inputs) > 1 && (changes[i] == Transient || orderMatters)
		case *op.Expand:
			// Rows that come straight from an input do not wait: a row that has waited cannot be traced back to its primary key, by which
			// an error report names it.
			waits[i] = changes[i] == Transient && c.nodes[c.findOrigin(n.inputs[0])].operator != nil
		}
		if c.sortsInput(n) {
			waits[i] = sides > 0
		}
		waits[i] = waits[i] && !n.needsSingleBatch
		// So far changes[i] describes the node's inputs. From here on it describes its output.
		if retractsOnInsert {
			changes[i] = Transient
		} else if waits[i] {
			changes[i] = min(changes[i], Retracts)
		}
	}
	return waits
}

// retractsOnInsert reports whether an insertion into an input of the node can retract rows of its output.
func (n *node) retractsOnInsert(input int) bool {
	_, stateful := n.operator.(processors.Stateful)
	monotone, _ := n.baseOperator().(processors.Monotone)
	return stateful && (monotone == nil || !monotone.Monotone(input))
}

// mustAccumulate reports whether the rows that reach node i must wait in an accumulator. isMainPass is false for a piece of a large change that is
// pushed through the circuit early, and true for the step's final pass over all nodes. A node that gets a whole change at once orders it by
// itself, and need not wait.
func (s *stepper) mustAccumulate(i int, isMainPass bool) bool {
	a := &s.accumulated
	if isMainPass {
		return a.inputs[i] != nil || a.hasMoreParts && a.waits[i]
	}
	if a.waits == nil {
		a.waits = s.findWaiting(s.describeInput)
	}
	// A node may begin to accumulate in the middle of a change, when its state is evicted. Once rows wait, later rows must wait too, or
	// they would overtake them. A recursive query is exempt: its waiting rows belong to a later phase of the loop.
	return a.waits[i] || a.inputs[i] != nil && s.nodes[i].loop == 0
}

func (s *stepper) describeInput(id delta.RelationID) Change {
	switch d := s.inputs[id]; {
	case d.Len() == 0:
		return Unchanged
	case op.Retracts(processors.Batch{Rows: d.Rows, Weights: d.Weights}):
		return Retracts
	}
	return Inserts
}

// accumulate adds rows to those that wait for a node.
func (c *Circuit) accumulate(i int, in []processors.Batch) (err error) {
	all := &c.accumulated
	for k, b := range in {
		if b.Len() == 0 {
			continue
		}
		if all.inputs == nil {
			all.inputs = map[int][]*accumulator{}
		}
		if all.inputs[i] == nil {
			all.inputs[i] = make([]*accumulator, len(in))
		}
		a := all.inputs[i][k]
		if a == nil {
			if a, err = c.newInput(&c.nodes[i], k, b.Rows.Schema()); err != nil {
				return err
			}
			all.inputs[i][k] = a
			all.bytes += int(a.memory())
		}
		before := a.memory()
		a.add(b)
		err = c.spillLarge(a)
		all.bytes += int(a.memory() - before)
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Circuit) newInput(n *node, input int, schema *arrow.Schema) (*accumulator, error) {
	a, err := newAccumulator(schema)
	if err != nil || !c.sortsInput(n) {
		return a, err
	}
	a.sorting, _ = op.SortingOf(n.operator, input)
	if a.sorting.Defers && c.disk.LargeGroup > 0 {
		// The operator computes a large group only after its last chunk, so a group may be divided as soon as it is certain to be large.
		a.unitFactor = 2
	}
	a.encodeSortKeys, err = a.sorting.SortKeyEncoder()
	return a, err
}

// sortsSmallChange reports whether a node takes even a small change in sorted chunks. It does if it has state on disk and would divide that
// change anyway, or if the results of its groups may be as large as its state.
func (s *stepper) sortsSmallChange(n *node, in []processors.Batch) bool {
	if !s.sortsInput(n) || !s.mayEmitPieces(n) {
		return false
	}
	const oneUpdate = 2 // a retraction and an insertion
	isLarge := n.usesDisk || n.memory > s.sizes.Piece
	for k, b := range in {
		sorting, _ := op.SortingOf(n.operator, k)
		wouldBeSliced := n.usesDisk && b.Len() > op.FirstSlice
		recomputesGroups := sorting.ByGroup && sorting.Together && b.Len() > oneUpdate
		if wouldBeSliced || (recomputesGroups && isLarge) {
			return true
		}
	}
	return false
}

// drainPass selects the accumulated rows of one input whose weights have the given sign, or all its rows for anySign.
type drainPass struct {
	input int
	sign  int64
}

// drain gives a node the net change that has accumulated, and pushes its output. The retractions of the other inputs come first and their
// insertions last. While the last changed input is fed, the other inputs therefore have only the rows that exist both before and after the
// step.
func (s *stepper) drain(ctx context.Context, i int) error {
	inputs := s.accumulated.inputs[i]
	delete(s.accumulated.inputs, i)
	defer closeAll(inputs)
	var passes []drainPass
	freed := 0
	for k, a := range slices.Backward(inputs) {
		if a == nil {
			continue
		}
		freed += int(a.memory())
		switch {
		case passes == nil && a.encodeSortKeys != nil:
			passes = []drainPass{{k, anySign}}
		case passes == nil && s.nodes[i].retractsOnInsert(k): // Insertions first, so that an update never leaves a row of an outer join unmatched.
			passes = []drainPass{{k, 1}, {k, -1}}
		default:
			passes = slices.Concat([]drainPass{{k, -1}}, passes, []drainPass{{k, 1}})
		}
	}
	for _, t := range passes {
		var err error
		if a := inputs[t.input]; a.encodeSortKeys != nil {
			err = s.drainSorted(ctx, i, a, t)
		} else {
			err = a.each(t.sign, s.sizes.Piece, func(chunk processors.Batch) error { return s.stepSide(ctx, i, t.input, chunk) })
		}
		if err != nil {
			return err
		}
	}
	s.accumulated.bytes -= freed
	return nil
}

// drainSorted feeds a node the accumulated rows that t selects, in sorted chunks. A chunk is sized so that the node reads about Sizes.Piece
// bytes from disk for it. If the node computes whole groups, its output is bounded in the same way. For other nodes, smaller chunks would
// only compute overlapping results again.
func (s *stepper) drainSorted(ctx context.Context, i int, a *accumulator, t drainPass) error {
	n := &s.nodes[i]
	chunked := n.operator.(op.Chunked)
	chunked.BeginChunks()
	defer chunked.EndChunks()
	computesGroups := a.sorting.ByGroup && !a.sorting.OnlyOnDisk
	if computesGroups {
		a.maxUnits = 1
	} else if n.usesDisk {
		a.maxUnits = op.FirstSlice
	}
	step := func(chunk processors.Batch) error {
		in, before := make([]processors.Batch, len(n.inputs)), n.diskBytesRead
		in[t.input] = chunk
		out, pushed, err := s.stepOnce(ctx, i, in)
		if err != nil {
			return err
		}
		read, output := n.diskBytesRead-before, pushed+out.Footprint()
		if computesGroups {
			a.maxUnits = op.NextSlice(a.lastUnits, max(read, output), int(s.sizes.Piece))
		} else {
			a.maxUnits = n.nextSliceRows(a.lastUnits, read, output, int(s.sizes.Piece))
		}
		return s.chargeAndPush(ctx, i, out)
	}
	err := a.each(t.sign, s.sizes.Piece, step)
	if err == nil && a.lastUnits > 0 {
		err = step(processors.Batch{}) // The empty step makes the operator finish the work that it has deferred.
	}
	return err
}
