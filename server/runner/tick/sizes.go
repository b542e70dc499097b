package tick

import (
	"cmp"

	"github.com/miracledb/miracledb/internal/limit"
)

// This file has the limits on the rows that the runner holds in memory. Most of them are fractions of Options.Memory.

const (
	// PartRows is the number of row changes that are applied at once when a tick is too large to be held in memory.
	PartRows = 32 << 10
	// MaxPieceBytes bounds Options.PieceBytes, and MaxQueued bounds Options.QueueBytes.
	MaxPieceBytes = 16 << 20
	MaxQueued     = 64 * limit.MiB
)

// PieceRows is the number of rows that are held in memory at once while a whole relation is read.
func (o *Options) PieceRows() int { return int(min(PartRows, o.LargeTick)) }

// PieceBytes limits the bytes that are held in memory at once while a whole relation is read. It applies in addition to PieceRows.
func (o *Options) PieceBytes() int { return int(min(MaxPieceBytes, o.Memory.Limit()/32)) }

// QueueBytes is the memory limit of the ticks that wait between the applier and runner/maintain. The changes that wait for the views have a
// separate limit of the same size.
func (o *Options) QueueBytes() int64 { return int64(min(o.Memory.Limit()/16, MaxQueued)) }

// TickBytes is how many bytes of table changes one tick may hold in memory. The same limit applies separately to its rows of streams.
func (o *Options) TickBytes() int64 {
	share := o.Memory.Limit() / 8
	return int64(cmp.Or(o.ChangeMemory, share))
}
