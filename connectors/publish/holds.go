package publish

import (
	"context"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
)

// Holder is the name under which publications register with views.Holders, the registry of who still needs history. The log stores their pin
// under the same name.
const Holder = "publications"

// RegisterHolds registers what the publications have yet to read, so that those log records, undo records and rows of streams are kept.
func (p *Publisher) RegisterHolds(holders *views.Holders) {
	for _, keeps := range []views.History{views.LogRecords, views.UndoRecords, views.ExpiringRows} {
		holders.Register(Holder, keeps, func(id delta.RelationID) []views.HistoryHold { return p.listHolds(keeps, id) })
	}
}

func (p *Publisher) listHolds(keeps views.History, id delta.RelationID) (holds []views.HistoryHold) {
	if keeps != views.ExpiringRows { // The column store asks for these while it applies a tick.
		p.follow()
	}
	snap := p.o.Catalog.Current()
	for _, m := range snap.Members(func(m *catalog.Member) bool { return id == 0 || m.Relation == id }) {
		rel, exists := snap.ByID(m.Relation)
		isStream := exists && rel.Kind == catalog.Stream
		hold := views.HistoryHold{Relation: m.Relation, After: p.ledger.of(m).Place.After}
		isHeld := m.Topic != "" && isStream == (keeps == views.LogRecords)
		if keeps == views.ExpiringRows {
			hold.After = p.findSent(m)
			isHeld = isWritten(m) && exists && rel.OnlyAdds()
		}
		if pub := snap.PublicationByID(m.Publication); pub != nil {
			hold.Name = pub.Name
		}
		if isHeld {
			holds = append(holds, hold)
		}
	}
	if keeps != views.LogRecords || id != 0 {
		return holds
	}
	for _, pub := range snap.Publications() {
		if after, _, isWaiting := p.findUndelivered(pub); isWaiting {
			hold := views.HistoryHold{Name: pub.Name, After: after}
			topic, _ := p.o.Log.Topic(pub.Option("topic"))
			if queue, exists := snap.ByTopic(topic.ID); exists {
				hold.Relation = queue.ID
			}
			holds = append(holds, hold)
		}
	}
	return holds
}

// HasUndelivered reports whether a partition has a change below an offset that a webhook has yet to get, in its queue or as a dead letter.
func (p *Publisher) HasUndelivered(partition log.Partition, below int64) bool {
	topic, _ := p.o.Log.TopicByID(partition.Topic)
	return partition.Index == 0 && slices.ContainsFunc(p.o.Catalog.Current().Publications(), func(pub *catalog.Publication) bool {
		if pub.Endpoint != "" && pub.Option("dead_letter_topic") == topic.Name {
			hook := p.ledger.get(pub.ID)
			return hook.Dead > hook.Settled && (hook.DeadTopic != topic.ID.String() || hook.DeadOffset < below)
		}
		if pub.Option("topic") != topic.Name {
			return false
		}
		_, offset, isWaiting := p.findUndelivered(pub)
		return isWaiting && offset < below
	})
}

// findUndelivered returns the offset of the first record that waits in the queue of a publication's webhook, and a Position before it.
// isWaiting is false if there is none.
func (p *Publisher) findUndelivered(pub *catalog.Publication) (after log.Position, offset int64, isWaiting bool) {
	queue, exists := p.o.Log.Topic(pub.Option("topic"))
	if pub.Endpoint == "" || !exists {
		return after, 0, false
	}
	var from int64
	if hook := p.ledger.get(pub.ID); hook.Topic == queue.ID.String() {
		from = hook.Offset
	}
	if j := p.jobs()[pub.ID]; j != nil && j.publication == pub {
		from = max(from, j.sent.Load())
	}
	_, err := readRecords(context.Background(), p.o.Log, queue.ID, from, func(r record.Record) error {
		if r.Value == nil || !isForWebhook(r, pub) {
			return nil
		}
		after, _ = delta.ParsePosition(string(r.Headers[0].Value)) // That of the change precedes that of its record.
		offset = r.Offset
		return io.EOF
	})
	return after, offset, err != nil // After any other error, all is held.
}

// isWritten reports whether a published relation is written to a topic or to an Iceberg table.
func isWritten(m *catalog.Member) bool { return m.Topic != "" || m.Table != "" }

// findSent returns the Position up to which a published relation's rows have been written. It is zero until the initial snapshot has been
// written.
func (p *Publisher) findSent(m *catalog.Member) log.Position {
	place := p.ledger.of(m).Place
	if place.Snapshot {
		return log.Position{}
	}
	return place.After
}

// follow loads the progress that the leader has stored, unless this node leads. After an error the cached progress stays older, which only
// keeps more history.
func (p *Publisher) follow() {
	if p.term.Load() == nil {
		_ = p.ledger.load(context.Background())
	}
}

// Awaits returns a publication that has yet to write a relation's rows up to the Position at, or nil if there is none. snap must be the
// catalog at the log's end, because the progress of relations that have left a publication since is gone.
func (p *Publisher) Awaits(snap *catalog.Snapshot, id delta.RelationID, at log.Position) *catalog.Publication {
	behind := func(m *catalog.Member) bool {
		place := p.ledger.of(m).Place
		return place.Snapshot || place.After.Less(at)
	}
	for _, m := range snap.Members(func(m *catalog.Member) bool { return isWritten(m) && m.Relation == id && behind(m) }) {
		p.follow()
		if behind(m) {
			return snap.PublicationByID(m.Publication)
		}
	}
	return nil
}
