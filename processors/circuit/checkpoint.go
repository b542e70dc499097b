package circuit

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// magic begins a checkpoint; formatVersion follows it. A change of any operator's saved state, of the hash of keys or of the row codec is a
// new version.
const (
	magic         = "MIRACLEC"
	formatVersion = 1
	// versionWithEvicted is the format version of a circuit with evicted state. A release that reads only formatVersion would overlook some of that
	// state.
	versionWithEvicted = 2
)

// hash identifies the plan by Graph.Variant, the descriptions (labels) of the operators, their connections, and the output columns. A
// checkpoint is valid only for a circuit with the same hash.
func (c *Circuit) hash() uint64 {
	h := xxh3.New()
	_, _ = h.WriteString(c.variant)
	for _, n := range c.nodes {
		_, _ = h.WriteString(n.label)
		_, _ = h.Write([]byte{0})
		b := binary.LittleEndian.AppendUint32(nil, uint32(n.relation))
		for _, col := range n.columns {
			b = binary.LittleEndian.AppendUint32(b, uint32(col))
		}
		b = append(b, 0xff)
		for _, w := range n.inputs {
			b = binary.LittleEndian.AppendUint32(b, uint32(w))
		}
		_, _ = h.Write(b)
	}
	_, _ = h.WriteString(c.schema.Fingerprint())
	_, _ = h.Write(binary.LittleEndian.AppendUint32(nil, uint32(c.output)))
	return h.Sum64()
}

// Checkpoint implements processors.Circuit.
func (c *Circuit) Checkpoint(w io.Writer) error {
	if c.broken != nil {
		return c.broken
	}
	version := byte(formatVersion)
	if slices.ContainsFunc(c.nodes, func(n node) bool { return n.usesDisk }) {
		version = versionWithEvicted
	}
	if _, err := w.Write(append([]byte(magic), version)); err != nil {
		return err
	}
	head := state.NewWriter(w)
	head.Uint(c.planHash)
	head.Bytes(c.position.AppendBinary(nil))
	if err := head.Close(); err != nil {
		return err
	}
	for i := range c.nodes {
		if err := c.nodes[i].checkpoint(w); err != nil {
			return err
		}
	}
	return nil
}

// checkpoint writes the state of a node. An operator with evicted state bypasses op.Saver and its journal of changes, because a mere read
// moves state from disk into the operator's memory.
func (n *node) checkpoint(w io.Writer) error {
	s, ok := n.operator.(processors.Stateful)
	switch {
	case !ok:
		return nil
	case n.usesDisk:
		return s.Checkpoint(w)
	}
	return n.saver.Checkpoint(s, w)
}

// Restore implements processors.Circuit.
func (c *Circuit) Restore(in io.Reader) error {
	r := bufio.NewReaderSize(in, 256<<10)
	start := make([]byte, len(magic)+1)
	if _, err := io.ReadFull(r, start); err != nil || string(start[:len(magic)]) != magic {
		return errs.New(errs.Corrupt, "not a circuit checkpoint")
	}
	if v := start[len(magic)]; v != formatVersion && v != versionWithEvicted {
		return errs.New(errs.Conflict, "a circuit's checkpoint of format %d, want at most %d", v, versionWithEvicted)
	}
	head := state.NewReader(r)
	plan := uint64(head.Int())
	at := head.Bytes(delta.PositionSize)
	if err := head.Close(); err != nil {
		return err
	}
	if plan != c.planHash {
		return errs.New(errs.Conflict, "the checkpoint belongs to another plan of the view")
	}
	position, err := delta.DecodePosition(at)
	if err != nil {
		return err
	}
	c.broken = errs.New(errs.Unavailable, "the circuit is half restored") // This stays set if an operator cannot be read.
	for i, n := range c.nodes {
		if _, ok := n.operator.(processors.Stateful); ok {
			c.nodes[i].stepping = false
			if err := c.restore(i, r); err != nil {
				return errs.New(errs.KindOf(err), "operator %d (%s): %w", i, n.label, err)
			}
			c.measure(&c.nodes[i])
		}
	}
	if _, err := r.ReadByte(); err != io.EOF {
		return errs.New(errs.Corrupt, "a circuit's checkpoint has trailing bytes")
	}
	c.position, c.broken = position, nil
	return nil
}
