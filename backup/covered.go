package backup

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
)

// Covered describes the history of tables that a snapshot's stores have applied. A server starts without the files that hold it.
type Covered struct {
	// At is the Position up to which no store needs the records, Undo the one up to which nothing needs the undo records.
	At   Position `json:"at"`
	Undo Position `json:"undo,omitzero"`
	// Starts are where the partitions of tables begin without those files.
	Starts []Start `json:"starts,omitempty"`
}

// Start is the first offset of a partition.
type Start struct {
	Partition log.Partition `json:"partition"`
	Offset    int64         `json:"offset"`
}

// Omitted is what a restore without history has left out.
type Omitted struct {
	Covered
	Bytes int64  `json:"bytes"`
	Files []File `json:"-"`
}

// omitHistory takes the covered files out of the plan. It returns nil for a snapshot that does not say which they are.
func (p *plan) omitHistory() *Omitted {
	if p.covered == nil {
		p.warnings = append(p.warnings, "the history is restored in full: it can be left out only for the backup of a running server with its own log")
		return nil
	}
	o := &Omitted{Covered: *p.covered}
	p.files = slices.DeleteFunc(slices.Clone(p.files), func(f File) bool {
		if f.Covered {
			o.Files, o.Bytes = append(o.Files, f), o.Bytes+f.Size
		}
		return f.Covered
	})
	return o
}

// moves records the new starts just after the restored moment, at which the original still had the records.
func (o *Omitted) moves(p *plan) (moves []log.StartMove) {
	if o == nil {
		return nil
	}
	at := p.moment
	if n := len(p.history.Moves); n > 0 && p.history.Moves[n-1].Later(at) {
		at = p.history.Moves[n-1].Stamp
	}
	at.Time = at.Time.Add(time.Nanosecond)
	for _, s := range o.Starts {
		moves = append(moves, log.StartMove{Stamp: at, Partition: s.Partition, Start: s.Offset})
	}
	return moves
}
