package circuit

import (
	"bufio"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// A circuit that replaces another, as when a view is redefined, often has sub-plans in common with it. This file copies the state of those
// sub-plans, so that the backfill (Fill) need not read their inputs again.

// Inherit copies into a new circuit the state of the sub-plans that old has too. It skips state that is on disk, and sub-plans with an
// operator that cannot reproduce its output from its state (processors.Replayer). old is not changed. The caller must then call Fill at the
// Position of old.
func (c *Circuit) Inherit(old *Circuit) error {
	if old.broken != nil {
		return nil
	}
	theirs := old.signatures()
	for i, signature := range c.signatures() {
		_, ok := c.nodes[i].operator.(processors.Replayer)
		at := slices.Index(theirs, signature)
		if !ok || at < 0 || signature == (xxh3.Uint128{}) || old.nodes[at].usesDisk {
			continue
		}
		if err := copyState(&c.nodes[i], old.nodes[at].operator.(processors.Replayer)); err != nil {
			return fmt.Errorf("taking over the state of %s: %w", c.nodes[i].label, err)
		}
		c.nodes[i].inherited = true
		c.measure(&c.nodes[i])
	}
	return nil
}

// InheritGroups copies into a new circuit the groups of an aggregate of old that keep selects. It does nothing if they are on disk or the
// circuits have different operators. The caller must ensure that the circuits' variants are compatible, and must then call Fill, as after
// Inherit.
func (c *Circuit) InheritGroups(old *Circuit, aggregate Wire, keep op.GroupFilter) {
	isSame := func(a, b node) bool {
		return a.label == b.label && a.relation == b.relation && slices.Equal(a.columns, b.columns) && slices.Equal(a.inputs, b.inputs)
	}
	if old.broken != nil || !slices.EqualFunc(c.nodes, old.nodes, isSame) || old.nodes[aggregate].usesDisk {
		return
	}
	if canReplay := c.signatures()[aggregate] != (xxh3.Uint128{}); !canReplay {
		return
	}
	n := &c.nodes[aggregate]
	n.inherited = op.CopyGroups(n.operator, old.nodes[aggregate].operator, keep)
	c.measure(n)
}

// signatures gives each node a hash of the sub-plan that ends in it. It is zero when that sub-plan has state which cannot be replayed.
func (c *Circuit) signatures() []xxh3.Uint128 {
	out := make([]xxh3.Uint128, len(c.nodes))
	for i, n := range c.nodes {
		_, stateful := n.operator.(processors.Stateful)
		r, ok := n.operator.(processors.Replayer)
		var inputs []xxh3.Uint128
		for _, w := range n.inputs {
			inputs = append(inputs, out[w])
		}
		canReplay := !stateful || (ok && r.Replays())
		if canReplay && n.loop == 0 && !slices.Contains(inputs, xxh3.Uint128{}) {
			out[i] = xxh3.HashString128(fmt.Sprintf("%q %T %q %d %v %v", c.variant, n.baseOperator(), n.label, n.relation, n.columns, inputs))
		}
	}
	return out
}

// copyState restores one operator from the checkpoint of another, without holding the checkpoint in memory.
func copyState(to *node, from processors.Stateful) error {
	next, stop := iter.Pull(func(yield func([]byte) bool) {
		w := bufio.NewWriterSize(pipeWriter(yield), 64<<10)
		if from.Checkpoint(w) == nil { // An error needs no report, because restore then fails on the truncated checkpoint.
			_ = w.Flush()
		}
	})
	defer stop()
	return to.restore(bufio.NewReader(&pipeReader{next: next}))
}

// pipeWriter and pipeReader are the two ends of a pipe between coroutines.
type (
	pipeWriter func([]byte) bool
	pipeReader struct {
		next func() ([]byte, bool)
		rest []byte
	}
)

func (y pipeWriter) Write(b []byte) (int, error) {
	if !y(b) {
		return 0, io.ErrClosedPipe
	}
	return len(b), nil
}

func (p *pipeReader) Read(b []byte) (int, error) {
	if len(p.rest) == 0 {
		var ok bool
		if p.rest, ok = p.next(); !ok {
			return 0, io.EOF
		}
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
