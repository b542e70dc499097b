package broker

import (
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// TimeOf returns the commit time of an append, without reading its records. Errors: NotFound.
func (b *Broker) TimeOf(p log.Position) (time.Time, error) {
	d := b.durable
	d.mu.RLock()
	if tail := d.mu.tail; len(tail) > 0 && tail[0].entry.Position.Sequence <= p.Sequence {
		defer d.mu.RUnlock()
		if i := p.Sequence - tail[0].entry.Position.Sequence; i < uint64(len(tail)) {
			return tail[i].entry.Time, nil
		}
		return time.Time{}, errs.New(errs.NotFound, "there is no append at %v yet", p)
	}
	d.mu.RUnlock()
	found, err := b.commits.Read(p.Sequence, 1)
	if err == nil && len(found) == 0 {
		err = errs.New(errs.NotFound, "%w: the append at %v", log.ErrHistoryRemoved, p)
	}
	if err != nil {
		return time.Time{}, err
	}
	return found[0].Time, nil
}
