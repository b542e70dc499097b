package session

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the startup of a Database on the node that writes the log, and the time events. A time event is a record with the current time.
// It advances the time of materialized views even while nothing else is written.

// Start waits until recovery has reached the end of the log, upgrades the definitions of earlier releases, and appends an event that marks the
// start. That event gives queries a snapshot to read even in an empty database. Start returns when the tables have it.
func (d *Database) Start(ctx context.Context) error {
	if err := d.o.WaitApplied(ctx, d.o.Log.End()); err != nil {
		return err
	}
	if _, ok := d.o.Log.Topic(catalog.TimeTopic); !ok {
		if _, err := d.CreateTopic(ctx, catalog.TimeTopic, 1, nil); err != nil {
			return err
		}
	}
	s := d.newInternalSession()
	// The flag starting makes the commits below skip the backfill of materialized views, because the stores cannot be queried yet.
	s.starting = true
	defer func() { _ = s.Close() }()
	if err := s.changer.RaiseMappings(ctx); err != nil {
		return err
	}
	if err := s.changer.UpgradeViews(ctx); err != nil {
		return err
	}
	if err := s.changer.CorrectViews(ctx); err != nil {
		return err
	}
	if err := s.changer.UpgradeIndexes(ctx); err != nil {
		return err
	}
	if err := s.changer.UpgradeOptions(ctx); err != nil {
		return err
	}
	ticket, err := d.MarkTimeInReserve(ctx, "start") // A server with a full disk must start, so that a DROP can free space.
	if err == nil {
		err = ticket.Wait(ctx)
	}
	if err != nil {
		return err
	}
	return d.o.WaitApplied(ctx, ticket.Position)
}

// RaiseWatermarks upgrades the definitions of streams to the newest rules for computing watermarks that all members of the cluster support.
func (d *Database) RaiseWatermarks(ctx context.Context) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.RaiseWatermarks(ctx)
}

// MarkTime appends an event with the current time to catalog.TimeTopic, and returns without waiting for the disk. Materialized views never read
// the clock, so such events advance their time.
func (d *Database) MarkTime(ctx context.Context, key string) (*log.Ticket, error) {
	return d.markTime(ctx, key, false)
}

// MarkTimeInReserve is like MarkTime, but its append is accepted even on a full disk. It is for events that are needed to free space.
func (d *Database) MarkTimeInReserve(ctx context.Context, key string) (*log.Ticket, error) {
	return d.markTime(ctx, key, true)
}

func (d *Database) markTime(ctx context.Context, key string, reserve bool) (*log.Ticket, error) {
	t, _ := d.o.Log.Topic(catalog.TimeTopic)
	batch, err := TimeEvent(key, d.o.Clock.Now())
	if err != nil {
		return nil, err
	}
	return d.o.Log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: t.ID}, Batch: batch}}, Reserve: reserve})
}

// TimeEvent returns the record batch of an event in catalog.TimeTopic.
func TimeEvent(key string, now time.Time) ([]byte, error) {
	var b record.Builder
	b.Add(now.UnixMilli(), []byte(key), []byte(now.UTC().Format("2006-01-02T15:04:05.999999Z07:00")))
	return b.Build()
}
