package publish

import (
	"context"
	"strconv"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A database that continues restored shards has a new log without the earlier records, so its webhooks cannot get what was queued. A property
// of that log keeps the loss an alarm, until the publication is dropped or its owner discards the dead letters.

// lostQueuePrefix and the id of a publication name the property. Its value is the Position of the first lost change.
const lostQueuePrefix = "webhook-lost/"

func lostQueueProperty(pub *catalog.Publication) string {
	return lostQueuePrefix + strconv.FormatUint(uint64(pub.ID), 10)
}

// FindLostQueues returns the properties that a log needs if it continues l without its records, by the topics of the queues. snap is the
// catalog at the end of l.
func FindLostQueues(ctx context.Context, l log.Log, snap *catalog.Snapshot) (map[log.TopicID]map[string][]byte, error) {
	p := newPublisher(Options{Log: l})
	if err := p.ledger.load(ctx); err != nil {
		return nil, err
	}
	lost := map[log.TopicID]map[string][]byte{}
	for _, pub := range snap.Publications() {
		first, _, isWaiting := p.findUndelivered(pub)
		if !isWaiting {
			continue
		}
		queue, _ := l.Topic(pub.Option("topic"))
		if lost[queue.ID] == nil {
			lost[queue.ID] = map[string][]byte{}
		}
		lost[queue.ID][lostQueueProperty(pub)] = []byte(first.String())
	}
	return lost, nil
}

// hasLostQueue reports whether a publication's webhook has missed changes, and its owner has not accepted that yet.
func (p *Publisher) hasLostQueue(pub *catalog.Publication) bool {
	return pub.Endpoint != "" && p.o.Log.Properties().Values[lostQueueProperty(pub)] != nil
}

// acceptLostQueue ends the alarm of a lost queue.
func (p *Publisher) acceptLostQueue(ctx context.Context, term Term, pub *catalog.Publication) error {
	if !p.hasLostQueue(pub) {
		return nil
	}
	return term.Log.ChangeProperties(ctx, func(*log.Properties) (map[string][]byte, error) {
		return map[string][]byte{lostQueueProperty(pub): nil}, nil
	})
}
