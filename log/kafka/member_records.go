package kafka

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/group"
	"github.com/miracledb/miracledb/log/record"
)

// This file stores the members of classic and consumer groups, but not of share groups, in the compacted topic log.MembersTopic, so that
// they keep their membership over a restart or a failover. group.Machine encodes the records and tracks which of them have changed. The
// coordinator saves those before it sends a reply, unless the log refuses writes.

const (
	// memberKeyVersion is the first byte of a key in log.MembersTopic.
	memberKeyVersion = 1
	// timelineHeader is the record header that identifies the last restore from a backup before the record was written. Members of another
	// timeline are discarded, because a restored copy does not have the clients of the original.
	timelineHeader = "timeline"
	// memberBatchSize is about the size of a batch of these records. It fits into a journal entry however small the journal's files are.
	memberBatchSize = 8 << 10
	// savePause is how long no save is tried after the log has refused one, as on a full disk. Groups continue unsaved meanwhile, because
	// consumers must still be able to read.
	savePause = time.Second
)

func memberKey(r group.Record) []byte {
	key := binary.AppendUvarint([]byte{memberKeyVersion}, uint64(len(r.Group)))
	return append(append(key, r.Group...), r.Member...)
}

func parseMemberKey(key []byte) (name, member string, ok bool) {
	if len(key) == 0 || key[0] != memberKeyVersion {
		return "", "", false
	}
	size, n := binary.Uvarint(key[1:])
	if n <= 0 || size > uint64(len(key)-1-n) {
		return "", "", false
	}
	rest := key[1+n:]
	return string(rest[:size]), string(rest[size:]), true
}

// timeline returns the id of the last restore from a backup, or reset of a cluster, that the log descends from. It is empty without one.
func timeline(l log.Log) []byte {
	if forks := l.History().Forks; len(forks) > 0 {
		return []byte(forks[len(forks)-1].Timeline)
	}
	return []byte{}
}

// restoreMembers gives the groups the members that they had under the last coordinator.
func (c *coordinator) restoreMembers(ctx context.Context) error {
	groups := map[string]map[string][]byte{}
	err := replay(ctx, c.log, log.MembersTopic, func(r record.Record) error {
		name, member, ok := parseMemberKey(r.Key)
		if ok && groups[name] == nil {
			groups[name] = map[string][]byte{}
		}
		switch {
		case !ok:
		case r.Value == nil:
			delete(groups[name], member)
			if len(groups[name]) == 0 {
				delete(groups, name)
			}
		case len(r.Headers) == 1 && bytes.Equal(r.Headers[0].Value, c.timeline):
			groups[name][member] = bytes.Clone(r.Value)
		default:
			groups[name][member] = []byte{} // The member is from before a restore. An empty value is invalid, so the machine removes it.
		}
		return nil
	})
	for name, values := range groups {
		c.mu.machine.Restore(name, values)
	}
	return err
}

// saveMembers returns once the current membership of all groups is durable, so that no reply reveals state that the next coordinator would
// lack. It fails if this node no longer leads, or ctx ends. If the log merely refuses writes, it succeeds, and the groups continue unsaved.
func (c *coordinator) saveMembers(ctx context.Context) error {
	records, ticket, err := c.submitMembers(ctx)
	if err == nil && ticket != nil {
		err = ticket.Wait(ctx)
	}
	if err == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.machine.NotSaved(records)
	if ctx.Err() != nil || errors.Is(err, log.ErrNotLeader) || errors.Is(err, log.ErrUndecided) {
		return err
	}
	c.mu.saveAfter = time.Now().Add(savePause)
	if c.mu.saving == ticket {
		c.mu.saving = nil
	}
	return nil
}

// submitMembers hands the changed records to the log. It returns them, and the ticket of the newest save, which may be another caller's.
func (c *coordinator) submitMembers(ctx context.Context) ([]group.Record, *log.Ticket, error) {
	c.mu.Lock()
	due := c.mu.machine.Changed() && time.Now().After(c.mu.saveAfter)
	ticket := c.mu.saving
	c.mu.Unlock()
	if !due {
		return nil, ticket, nil
	}
	topic, err := internalTopic(ctx, c.log, c.catalog, log.MembersTopic)
	if err != nil {
		return nil, nil, err
	}
	if _, compacted := topic.Cleanup(); !compacted { // the topic belongs to a table that an earlier release created
		return nil, ticket, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	records := c.mu.machine.Unsaved()
	if len(records) == 0 {
		return nil, c.mu.saving, nil
	}
	var b record.Builder
	var batches []byte
	for i, r := range records {
		b.Add(c.clock.Now().UnixMilli(), memberKey(r), r.Value, record.Header{Key: []byte(timelineHeader), Value: c.timeline})
		if b.Size() >= memberBatchSize || i == len(records)-1 {
			batch, err := b.Build()
			if err != nil {
				return records, nil, err
			}
			batches = append(batches, batch...)
		}
	}
	ticket, err = c.log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batches}}})
	if err == nil {
		c.mu.saving = ticket
	}
	return records, ticket, err
}
