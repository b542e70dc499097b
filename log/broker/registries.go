package broker

import (
	"context"
	"maps"
	"math"
	"strings"
	"sync"

	"github.com/miracledb/miracledb/log"
)

// This file has two small registries of the broker: the pins, by which readers keep the log after a Position from being removed, and the
// ids that are handed out to idempotent producers.

// topicSeparator stands between a holder and a topic's id in the name of a pin that concerns only that topic.
const topicSeparator = "\x00"

// pins has the Position of each holder of a pin (log.Log.Pin). A topic keeps every append after the lowest one that concerns it.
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

func (p *pins) setTopics(holder string, after map[log.TopicID]log.Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.mu.byHolder, func(name string, _ log.Position) bool { return strings.HasPrefix(name, holder+topicSeparator) })
	for topic, at := range after {
		p.mu.byHolder[holder+topicSeparator+topic.String()] = at
	}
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

// pinScope selects pins.
type pinScope struct {
	// topic adds the pins of one topic to those of the whole log, unless it is zero. All pins concern the catalog, which defines the topics.
	topic          log.TopicID
	withoutBackups bool
}

// pin is the oldest of some pins. Its holder is "" if there is none.
type pin struct {
	holder string
	at     log.Position
}

// sequence returns the sequence after which the holder has yet to read the log, or math.MaxUint64 if there is none.
func (p pin) sequence() uint64 {
	if p.holder == "" {
		return math.MaxUint64
	}
	return p.at.Sequence
}

// lowest returns the oldest pin of a scope.
func (p *pins) lowest(scope pinScope) (lowest pin) {
	wanted := scope.topic.String()
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, at := range p.mu.byHolder {
		holder, topic, isOfTopic := strings.Cut(name, topicSeparator)
		if isOfTopic && topic != wanted && scope.topic != log.CatalogTopicID || scope.withoutBackups && strings.HasPrefix(holder, log.HoldPrefix) {
			continue
		}
		if lowest.holder == "" || at.Less(lowest.at) || at == lowest.at && holder < lowest.holder {
			lowest = pin{holder, at}
		}
	}
	return lowest
}

// of returns the oldest pin that concerns a topic.
func (p *pins) of(topic log.TopicID) pin { return p.lowest(pinScope{topic: topic}) }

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
