package session

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Start waits until recovery has reached the end of the log, and appends an event that marks the start. From then on there is a version to
// read, even of an empty database. A follower that is promoted has a version already, and waits only for its tables. A server whose views
// take longer than Options.RecoveryPatience also waits only for its tables.
func (d *Database) Start(ctx context.Context) error {
	began := time.Now()
	if err := d.o.WaitApplied(ctx, d.o.Log.End()); err != nil {
		return err
	}
	if _, ok := d.o.Log.Topic(catalog.TimeTopic); !ok {
		if _, err := d.CreateTopic(ctx, catalog.TimeTopic, 1, nil); err != nil {
			return err
		}
	}
	s := d.newInternalSession()
	s.starting = true
	defer func() { _ = s.Close() }()
	if err := s.changer.RaiseMappings(ctx); err != nil {
		return err
	}
	if err := s.changer.UpgradeViews(ctx); err != nil {
		return err
	}
	if err := s.changer.UpgradeIndexes(ctx); err != nil {
		return err
	}
	ticket, err := d.MarkTimeInReserve(ctx, "start") // A server with a full disk must start, so that a DROP can free space.
	if err == nil {
		err = ticket.Wait(ctx)
	}
	if err != nil {
		return err
	}
	if d.o.Replication != nil && log.Recovering(d.o.Recovered) == nil { // a promoted follower
		return d.o.WaitApplied(ctx, ticket.Position)
	}
	timeoutCtx := ctx
	if d.o.RecoveryPatience > 0 {
		var cancel context.CancelFunc
		timeoutCtx, cancel = context.WithDeadline(ctx, began.Add(d.o.RecoveryPatience))
		defer cancel()
	}
	held, err := d.o.Versions.Acquire(timeoutCtx, ticket.Position)
	if err != nil && timeoutCtx.Err() != nil && ctx.Err() == nil {
		return d.o.WaitApplied(ctx, ticket.Position)
	}
	if err != nil {
		return err
	}
	return held.Release()
}

// RaiseWatermarks gives the streams the newest rules for watermarks that all members of the cluster follow.
func (d *Database) RaiseWatermarks(ctx context.Context) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	return s.changer.RaiseWatermarks(ctx)
}

// MarkTime submits an event with the current time to catalog.TimeTopic. Views read no clock, so such events advance their time.
func (d *Database) MarkTime(ctx context.Context, key string) (*log.Ticket, error) {
	return d.markTime(ctx, key, false)
}

// MarkTimeInReserve is MarkTime for an event that leads to free space. A full disk does not refuse it.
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
