package kafka

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/group"
	"github.com/miracledb/miracledb/log/record"
)

// The versions of Kafka's own formats in __consumer_offsets (OffsetCommitKey.json, OffsetCommitValue.json). Version 4 of the value is the
// first with the topic's id, which distinguishes a topic from an earlier topic of the same name.
const (
	offsetKeyVersion   = 1
	offsetValueVersion = 4
)

// offsetBatch encodes committed offsets as a record batch, a record for each.
func offsetBatch(store group.Store) ([]byte, error) {
	var b record.Builder
	for _, o := range store.Offsets {
		key, value := offsetRecord(store.Group, o)
		b.Add(o.Time, key, value)
	}
	return b.Build()
}

func offsetRecord(name string, o group.Offset) (k, v []byte) {
	key := kmsg.OffsetCommitKey{Version: offsetKeyVersion, Group: name, Topic: o.Topic, Partition: o.Partition}
	value := kmsg.NewOffsetCommitValue()
	value.Version, value.Offset, value.LeaderEpoch = offsetValueVersion, o.Offset, o.LeaderEpoch
	value.Metadata, value.CommitTimestamp, value.TopicID = o.Metadata, o.Time, o.TopicID
	return key.AppendTo(nil), value.AppendTo(nil)
}

// tombstoneBatch encodes the tombstones that delete committed offsets.
func tombstoneBatch(name string, offsets []group.Offset, now int64) ([]byte, error) {
	var b record.Builder
	for _, o := range offsets {
		key := kmsg.OffsetCommitKey{Version: offsetKeyVersion, Group: name, Topic: o.Topic, Partition: o.Partition}
		b.Add(now, key.AppendTo(nil), nil)
	}
	return b.Build()
}

// replay calls load for each record of an internal topic, in order. It does nothing if the topic does not exist.
func replay(ctx context.Context, l log.Log, name string, load func(record.Record) error) error {
	topic, ok := l.Topic(name)
	if !ok {
		return nil
	}
	p := log.Partition{Topic: topic.ID}
	bounds, err := l.Bounds(p)
	if err != nil {
		return errs.New(errs.KindOf(err), "kafka: replaying %s: %w", name, err)
	}
	var it record.Iterator
	r := record.NewReader(l, p, bounds.Start, bounds.End)
	for err == nil && r.Next(ctx) {
		if err = it.Reset(r.Batch()); err != nil {
			break
		}
		for err == nil && it.Next() {
			err = load(it.Record())
		}
		if err == nil {
			err = it.Err()
		}
	}
	if err == nil {
		err = r.Err()
	}
	switch {
	case errors.Is(err, log.ErrCorruptBatch):
		return errs.New(errs.Corrupt, "kafka: replaying %s at offset %d: %w", name, r.Offset(), err)
	case err != nil:
		return errs.New(errs.KindOf(err), "kafka: replaying %s at offset %d: %w", name, r.Offset(), err)
	case r.Offset() < bounds.End:
		return errs.New(errs.Corrupt, "kafka: %s ends at offset %d, not %d", name, r.Offset(), bounds.End)
	}
	return nil
}

// load applies one record of __consumer_offsets to the machine. It ignores keys of higher versions, which are group metadata that only a
// Kafka broker writes.
func (c *coordinator) load(r record.Record) {
	if len(r.Key) < 2 || binary.BigEndian.Uint16(r.Key) > offsetKeyVersion {
		return
	}
	key, value := kmsg.NewOffsetCommitKey(), kmsg.NewOffsetCommitValue()
	if key.ReadFrom(r.Key) != nil {
		return
	}
	if r.Value == nil {
		c.mu.machine.Unload(key.Group, key.Topic, key.Partition, r.Offset)
		return
	}
	if value.ReadFrom(r.Value) != nil {
		return
	}
	c.mu.machine.Load(key.Group, group.Offset{Topic: key.Topic, TopicID: value.TopicID, Partition: key.Partition, Offset: value.Offset,
		LeaderEpoch: value.LeaderEpoch, Metadata: value.Metadata, Time: value.CommitTimestamp}, r.Offset)
}
