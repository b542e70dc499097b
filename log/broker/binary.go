package broker

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/varint"
	"github.com/miracledb/miracledb/log"
)

// encoder appends values to a byte slice, with integers as varints. Snapshots of the log's state and the state changes in the journal use it.
type encoder struct{ p []byte }

func (e *encoder) int(v int64)     { e.p = binary.AppendVarint(e.p, v) }
func (e *encoder) uint(v uint64)   { e.p = binary.AppendUvarint(e.p, v) }
func (e *encoder) bytes(b []byte)  { e.uint(uint64(len(b))); e.p = append(e.p, b...) }
func (e *encoder) string(s string) { e.uint(uint64(len(s))); e.p = append(e.p, s...) }
func (e *encoder) position(p log.Position) {
	e.uint(uint64(p.Epoch))
	e.uint(p.Sequence)
}
func (e *encoder) partition(p log.Partition) {
	e.p = append(e.p, p.Topic[:]...)
	e.uint(uint64(p.Index))
}

// decoder reads the fields that encoder writes.
type decoder struct{ varint.Decoder }

func newDecoder(p []byte) *decoder { return &decoder{varint.NewDecoder(p)} }

func (d *decoder) position() log.Position {
	return log.Position{Epoch: uint32(d.Uint()), Sequence: d.Uint()}
}

func (d *decoder) partition() (p log.Partition) {
	copy(p.Topic[:], d.Take(len(p.Topic)))
	p.Index = int32(d.Uint())
	return p
}
