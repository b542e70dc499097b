package tick

import (
	"cmp"

	"github.com/miracledb/miracledb/internal/limit"
)

const (
	// PartRows is the number of changes of a large tick that are applied at once.
	PartRows = 32 << 10
	// MaxPieceBytes bounds Options.PieceBytes, and MaxQueued bounds Options.QueueBytes.
	MaxPieceBytes = 16 << 20
	MaxQueued     = 64 * limit.MiB
)

// PieceRows is the number of rows that are held in memory at once while a whole relation is read.
func (o *Options) PieceRows() int { return int(min(PartRows, o.LargeTick)) }

// PieceBytes is the size at which a piece of a relation that is being read ends, even if it has fewer than PieceRows rows.
func (o *Options) PieceBytes() int { return int(min(MaxPieceBytes, o.Memory.Limit()/32)) }

// QueueBytes is the memory limit of the ticks that wait between the applier and runner/maintain. The changes that wait for the views have a
// separate limit of the same size.
func (o *Options) QueueBytes() int64 { return int64(min(o.Memory.Limit()/16, MaxQueued)) }

// TickBytes is the size up to which the changes that one tick makes to tables, or to streams, are held in memory.
func (o *Options) TickBytes() int64 {
	share := o.Memory.Limit() / 8
	return int64(cmp.Or(o.ChangeMemory, share))
}
