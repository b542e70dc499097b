package walsender

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/iolock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

const entryVersion = 1

var topicConfig = map[string]string{"cleanup.policy": "compact", "segment.bytes": "4194304"}

// entry is the value of a record of log.SlotsTopic: see docs/internals/format/slot.md. Its key is the name of a slot, or cutsKey.
type entry struct {
	Version int

	Database delta.RelationID `json:",omitzero"`
	// Confirmed is the Position up to which the subscriber has stored the changes, and Time is when the next append was committed.
	Confirmed log.Position `json:",omitzero"`
	Time      time.Time    `json:",omitzero"`
	// Publications are those that the slot has last sent. Until it has sent any, it may be for all.
	Publications []string `json:",omitzero"`
	// Copies is set if the slot's snapshot was for the copy of one table.
	Copies bool `json:",omitzero"`
	// Presences has the outputs that may not be truncated, by their names.
	Presences map[string]presence `json:",omitempty"`

	Cuts []log.Position `json:",omitzero"`
}

// ledger caches the slots that the log has stored.
type ledger struct {
	log log.Log
	mu  struct {
		sync.Mutex
		// slots is replaced and never changed.
		slots map[string]entry
	}
	// loading guards the offset up to which the topic has been read.
	loading struct {
		iolock.Mutex
		next int64
	}
}

func (l *ledger) partition() (log.Partition, bool) {
	topic, ok := l.log.Topic(log.SlotsTopic)
	return log.Partition{Topic: topic.ID}, ok
}

func (l *ledger) slots() map[string]entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.slots
}

// load reads the records that the topic has gained. It passes each to visit, which may be nil.
func (l *ledger) load(ctx context.Context, visit func(offset int64, e entry)) error {
	p, ok := l.partition()
	if !ok {
		return nil
	}
	l.loading.Lock()
	defer l.loading.Unlock()
	slots := map[string]entry{}
	maps.Copy(slots, l.slots())
	next, err := record.EachCommitted(ctx, l.log, p, l.loading.next, func(r record.Record) error {
		var e entry
		switch {
		case r.Value == nil:
			delete(slots, string(r.Key))
		case json.Unmarshal(r.Value, &e) != nil || e.Version != entryVersion:
			return errs.New(errs.Corrupt, "record %d of %s is not a slot of version %d", r.Offset, log.SlotsTopic, entryVersion)
		case string(r.Key) != cutsKey:
			slots[string(r.Key)] = e
		}
		if visit != nil {
			visit(r.Offset, e)
		}
		return nil
	})
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.slots, l.loading.next = slots, next
	return nil
}

// append stores an entry, or with nil removes it. The append may use the disk's reserve, because it lets history be removed.
func (l *ledger) append(ctx context.Context, through log.Log, key string, e *entry) (log.Position, error) {
	var value []byte
	if e != nil {
		e.Version = entryVersion
		var err error
		if value, err = json.Marshal(e); err != nil {
			return log.Position{}, err
		}
	}
	var b record.Builder
	b.Add(time.Now().UnixMilli(), []byte(key), value)
	batch, err := b.Build()
	if err != nil {
		return log.Position{}, err
	}
	p, _ := l.partition()
	ticket, err := through.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: p, Batch: batch}}, Reserve: true})
	if err != nil {
		return log.Position{}, err
	}
	// The wait outlasts ctx, because the next user of the slot must know the outcome.
	return ticket.Position, ticket.Wait(context.WithoutCancel(ctx))
}

// isFor reports whether a slot may send a publication.
func (e *entry) isFor(publication string) bool {
	return e.Publications == nil || slices.Contains(e.Publications, publication)
}
