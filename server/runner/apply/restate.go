package apply

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/restate"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file carries a catalog.Restatement out on the heap's copy of a keyed stream. No restatement changes the values of the key, the event id
// or the tags, so an event that stays keeps its index entries.

// placeBytes is the size of the partition and the offset that precede a sorted event.
const placeBytes = 12

// restateEvents replaces or removes the stored events of a keyed stream.
func (a *Applier) restateEvents(ctx context.Context, r *catalog.Restatement) error {
	p, err := restate.Compile(restate.Env{Log: a.o.Log, Codec: a.o.Codec}, r)
	if err != nil {
		return err
	}
	// The events are set aside, because the batch cannot be written while it is scanned, and because their records are read by offset.
	events, heads := a.o.Tally(), a.o.Tally()
	defer events.Close()
	defer heads.Close()
	if err := a.selectRestated(ctx, p, events, heads); err != nil {
		return err
	}
	before, after := r.Before.AsTable(), r.After.AsTable()
	err = events.Each(func(entry []byte, _ int64) error {
		old := bytes.Clone(entry[placeBytes:])
		event, err := rows.Decode(before, old)
		if err := cmp.Or(err, context.Cause(ctx)); err != nil {
			return err
		}
		c := ingest.RecordChange{Relation: after, Key: rows.Key(nil, before, event), Old: old, OldKnown: true}
		if r.Remove != "" {
			return a.storeEvent(&c)
		}
		if c.Row, err = p.Restate(ctx, event); err != nil {
			return err
		}
		c.Encoded = rows.Encode(c.Row)
		return a.gather(&c)
	})
	if err != nil {
		return err
	}
	// A removal deletes the head of the event's key, so each key that keeps events gets the revision of its newest one back.
	err = heads.Each(func(entry []byte, revision int64) error {
		return a.batch.SetIndex(after.Events.Heads, entry, rows.EncodeRevision(revision))
	})
	if err != nil {
		return err
	}
	return a.writeRuns()
}

// selectRestated adds to events those that a restatement changes or removes. heads gets the newest remaining revision of each key that loses
// some of its events.
func (a *Applier) selectRestated(ctx context.Context, p *restate.Program, events, heads *spill.Tally) (err error) {
	table := p.Before.AsTable()
	partition, offset := p.Before.SystemColumn(catalog.SystemPartition), p.Before.SystemColumn(catalog.SystemOffset)
	var key, entry []byte
	newest, hasLost := int64(0), false
	endKey := func() error {
		if !hasLost || newest == 0 {
			return nil
		}
		return heads.Add(key, newest)
	}
	take := func(event row.Row, encoded []byte) error {
		if head := rows.HeadEntry(table, event); !bytes.Equal(head, key) {
			if err := endKey(); err != nil {
				return err
			}
			key, newest, hasLost = head, 0, false
		}
		isRemoved, err := p.Removes(event)
		hasLost = hasLost || isRemoved
		if p.Remove != "" && !isRemoved {
			newest = event[table.Events.Revision].Int()
			return err
		}
		entry = append(entry[:0], make([]byte, placeBytes)...)
		if min(partition, offset) >= 0 && !event[offset].IsNull() {
			binary.BigEndian.PutUint32(entry, uint32(event[partition].Int()))
			binary.BigEndian.PutUint64(entry[4:], uint64(event[offset].Int()))
		}
		return events.Add(append(entry, encoded...), 1)
	}
	it := a.batch.Scan(table.ID, nil, nil, false)
	for err == nil && it.Next() {
		var event row.Row
		if event, err = rows.Decode(table, it.Value()); err == nil {
			err = cmp.Or(take(event, it.Value()), context.Cause(ctx))
		}
	}
	if err := errors.Join(err, it.Err(), it.Close()); err != nil {
		return err
	}
	return endKey()
}
