package publish

import (
	"context"
	"encoding/json"
	"maps"
	"strconv"
	"sync"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

const progressVersion = 1

// progress is the value of a record of catalog.ProgressTopic: see docs/internals/format/publication.md. The key is the id of a member,
// which is one relation of a publication, or the id of a publication for its webhook.
type progress struct {
	Version int

	// Place is how far the relation's changes have been written. Changes and Skipped count its rows that were sent and skipped.
	Place            feed.Place `json:",omitzero"`
	Changes, Skipped int64      `json:",omitzero"`

	// Offset is the webhook's next record in the topic with the id Topic. A batch that may have been sent ends before BatchEnd.
	Topic            string `json:",omitzero"`
	Offset, BatchEnd int64  `json:",omitzero"`
	Delivered, Dead  int64  `json:",omitzero"`

	// Settled counts the dead letters that were replayed or discarded. They are those before DeadOffset in the topic with the id DeadTopic.
	DeadTopic           string `json:",omitzero"`
	Settled, DeadOffset int64  `json:",omitzero"`
}

// ledger is the durable progress of all publications. It is stored in catalog.ProgressTopic, and cached here by the id of the member or
// publication.
type ledger struct {
	log log.Log
	mu  struct {
		sync.Mutex
		entries map[delta.RelationID]progress
		// read is the offset up to which load has read topic.
		topic log.TopicID
		read  int64
	}
}

// load reads the records that the topic has gained since the last load. It is also needed after a failed append, because only the log knows
// whether that append took effect.
func (l *ledger) load(ctx context.Context) error {
	topic, ok := l.log.Topic(catalog.ProgressTopic)
	if !ok {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.topic != topic.ID { // a user can drop the topic while there is no publication
		l.mu.topic, l.mu.read = topic.ID, 0
	}
	entries := maps.Clone(l.mu.entries) // a load that is cut short must not leave older values
	end, err := readRecords(ctx, l.log, topic.ID, l.mu.read, func(r record.Record) error {
		var p progress
		id, err := strconv.ParseUint(string(r.Key), 10, 32)
		switch {
		case err == nil && r.Value == nil:
			delete(entries, delta.RelationID(id))
		case err != nil || json.Unmarshal(r.Value, &p) != nil || p.Version != progressVersion:
			return errs.New(errs.Corrupt, "record %d of %s is not a progress record of version %d", r.Offset, topic.Name, progressVersion)
		default:
			entries[delta.RelationID(id)] = p
		}
		return nil
	})
	if err == nil {
		l.mu.entries, l.mu.read = entries, end
	}
	return err
}

func (l *ledger) all() map[delta.RelationID]progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.mu.entries)
}

func (l *ledger) get(id delta.RelationID) progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.entries[id]
}

// of returns the progress of one published relation, or its starting point.
func (l *ledger) of(m *catalog.Member) progress {
	p := l.get(m.ID)
	if p.Version == 0 {
		p.Place = feed.Place{After: m.Since, Snapshot: m.Copy}
	}
	return p
}

// commit writes the records of out and the resulting progress as one append. A nil progress removes its entry.
func (l *ledger) commit(ctx context.Context, through log.Log, out *output, made map[delta.RelationID]*progress) error {
	topic, err := findTopic(l.log, catalog.ProgressTopic)
	if err != nil {
		return err
	}
	for id, p := range made {
		var value []byte
		if p != nil {
			p.Version = progressVersion
			if value, err = json.Marshal(p); err != nil {
				return err
			}
		}
		out.add(log.Partition{Topic: topic.ID}, strconv.AppendUint(nil, uint64(id), 10), value)
	}
	batches, err := out.build()
	if err != nil {
		return err
	}
	// An append with progress alone may use the disk's reserve, because it lets history be removed, which a full disk needs most.
	ticket, err := through.Submit(ctx, log.Append{Batches: batches, Reserve: len(batches) == 1 && len(made) > 0})
	if err != nil {
		return err
	}
	// The wait outlasts ctx, because the next writer of this publication must know the outcome.
	if err := ticket.Wait(context.WithoutCancel(ctx)); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, p := range made {
		if p == nil {
			delete(l.mu.entries, id)
		} else {
			l.mu.entries[id] = *p
		}
	}
	return nil
}
