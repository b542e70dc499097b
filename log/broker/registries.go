package broker

import (
	"context"
	"maps"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/log"
)

// This file has two small registries of the broker: the pins, by which readers keep the log after a Position from being removed, and the
// ids that are handed out to idempotent producers.

// pins has the Position of each holder of a pin (log.Log.Pin). The log keeps every append after the lowest one.
type pins struct {
	mu struct {
		sync.Mutex
		byHolder map[string]log.Position
	}
}

func newPins(m map[string]log.Position) *pins {
	p := &pins{}
	p.mu.byHolder = m
	return p
}

func (p *pins) set(holder string, at log.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.byHolder[holder] = at
}

func (p *pins) remove(holder string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.mu.byHolder, holder)
}

func (p *pins) all() map[string]log.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.mu.byHolder)
}

// persistent returns the pins that survive a restart.
func (p *pins) persistent() map[string]log.Position {
	all := p.all()
	maps.DeleteFunc(all, func(holder string, _ log.Position) bool { return strings.HasPrefix(holder, log.TransientPrefix) })
	return all
}

// lowest returns the oldest pinned Position. ok is false if there is no pin.
func (p *pins) lowest() (lowest log.Position, ok bool) { return p.lowestOf(true) }

// lowestExceptBackups returns the oldest Position that a reader other than a backup has pinned. ok is false if there is none.
func (p *pins) lowestExceptBackups() (lowest log.Position, ok bool) { return p.lowestOf(false) }

// lowestOf returns the oldest pinned Position. It counts the pins of backups only if the parameter holds is true.
func (p *pins) lowestOf(holds bool) (lowest log.Position, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for holder, at := range p.mu.byHolder {
		if !holds && strings.HasPrefix(holder, log.HoldPrefix) {
			continue
		}
		if !ok || at.Less(lowest) {
			lowest, ok = at, true
		}
	}
	return lowest, ok
}

// producerBlock is how many producer ids are reserved with one write to the journal. The unused ids of a block are skipped after a restart or a
// change of leader.
const producerBlock = 1000

// producerIDs hands out ids from a block that is durably allocated.
type producerIDs struct {
	mu struct {
		sync.Mutex
		next, limit int64
		refilling   chan struct{} // closed when the pending reservation of a block ends; nil if there is none
	}
}

// NextProducerID returns a new id for an idempotent producer. No id is returned twice, even across restarts.
func (b *Broker) NextProducerID(ctx context.Context) (int64, error) {
	if err := b.sequencer.checkWritable(b.leadership); err != nil {
		return 0, err
	}
	ids := &b.leadership.ids
	for {
		ids.mu.Lock()
		if ids.mu.next < ids.mu.limit {
			ids.mu.next++
			id := ids.mu.next - 1
			ids.mu.Unlock()
			return id, nil
		}
		if wait := ids.mu.refilling; wait != nil {
			ids.mu.Unlock()
			select {
			case <-wait:
			case <-ctx.Done():
				return 0, ctx.Err()
			}
			continue
		}
		done := make(chan struct{})
		ids.mu.refilling = done
		ids.mu.Unlock()
		first, ticket, err := b.sequencer.allocate(b.leadership, producerBlock)
		if err == nil {
			err = ticket.Wait(ctx)
		}
		ids.mu.Lock()
		ids.mu.refilling = nil
		if err == nil {
			ids.mu.next, ids.mu.limit = first, first+producerBlock
		}
		ids.mu.Unlock()
		close(done)
		if err != nil {
			return 0, err
		}
	}
}
