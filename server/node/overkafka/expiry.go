package overkafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/shardset"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// retainEvery is how often the writer looks for streams that have got a retention, and trimEvery how often it deletes their records.
	retainEvery = 200 * time.Millisecond
	trimEvery   = 3 * time.Second
	// storedMethod answers with the Position of a member's newest checkpoint.
	storedMethod = "node.Stored"
)

// latestCatalog is the catalog at what was the log's end at a time.
type latestCatalog struct {
	snap *catalog.Snapshot
	end  log.Position
	time time.Time
}

// expired is called when the cluster has removed records of a sharded stream before this node has read them. That is harmless if their rows
// have expired and nothing depends on them. Otherwise it stops the stream or, if the node is still rebuilding its stores, fails.
// It decides by the catalog at the log's end, because the node's own catalog is as far behind as the stores.
func (k *overKafka) expired(missing external.Lack, cause *errs.Error) error {
	if k.Runner == nil || k.Runner.HasApplied(missing.Position) || k.acceptsExpiry() {
		return nil
	}
	if c := k.lacks.latest.Load(); c != nil && !c.end.Less(missing.Position) && k.whyNeeded(c.snap, c.time, missing) == "" {
		return nil
	}
	now, end := clock.OrSystem(k.Clock).Now(), k.Log.End()
	definitions, err := mode.ReadCatalog(k.Log, end)
	if err != nil {
		return err
	}
	k.lacks.latest.Store(&latestCatalog{definitions.Current(), end, now})
	if why := k.whyNeeded(definitions.Current(), now, missing); why != "" && !k.rebuilding() {
		return k.stopStream(missing.Topic, cause.Error())
	} else if why != "" {
		return errs.New(errs.Corrupt, "%w, and %s", cause, why).WithHint("%s", k.incompleteLogHint)
	}
	return nil
}

// whyNeeded says what depends on missing records by the catalog at a time; "": nothing does.
func (k *overKafka) whyNeeded(snap *catalog.Snapshot, now time.Time, missing external.Lack) string {
	rel, ok := snap.ByTopic(missing.Topic)
	if !ok || rel.Kind != catalog.Stream || !rel.Expires() || missing.Time.UnixMicro() > rel.Horizon(now) {
		return "their rows have not expired"
	}
	if view := materializedOver(snap, rel); view != nil {
		return fmt.Sprintf("materialized view %q keeps their rows", view.Name)
	}
	if pub := k.Publisher.Awaits(snap, rel.ID, missing.Position); pub != nil {
		return fmt.Sprintf("publication %q has not written their rows", pub.Name)
	}
	return ""
}

// materializedOver returns a materialized view that reads a relation or its rejected records, also through plain views; nil: there is none.
func materializedOver(snap *catalog.Snapshot, rel *catalog.Relation) *catalog.Relation {
	for _, reader := range snap.Dependents(rel.ID) {
		if reader.Kind == catalog.MaterializedView {
			return reader
		}
		if view := materializedOver(snap, reader); view != nil {
			return view
		}
	}
	return nil
}

// trimStreams takes the retention of streams over from Kafka, which would remove records by their producers' timestamps, whether or not a
// shard has read them. The writer deletes records by offset once their rows have expired and every member has stored them.
func (k *kafkaShard) trimStreams(ctx context.Context) error {
	defer k.trimFault.Store(nil)
	var retained map[log.TopicID]bool // the topics whose retention in Kafka is suspended; nil: not known
	for trimmed := time.Now(); ctx.Err() == nil; clock.Sleep(ctx, retainEvery) {
		snap, wanted := k.Catalog.Current(), map[log.TopicID]bool{}
		streams := k.expiringStreams(snap)
		for _, rel := range streams {
			wanted[rel.Topic] = true
		}
		var err error
		due := time.Since(trimmed) >= trimEvery
		isFirstTry := k.trimFault.Load() == nil
		switch {
		case retained == nil && (due || isFirstTry), retained != nil && !maps.Equal(wanted, retained):
			if retained, err = wanted, k.external.Retain(ctx, wanted); err != nil {
				retained = nil
			}
		case due:
			err = k.deleteExpired(ctx, snap, streams)
		default:
			continue
		}
		trimmed = time.Now()
		k.trimFault.Store(&err)
	}
	return nil
}

// expiringStreams returns the streams with a retention whose topics the database has created.
func (k *kafkaShard) expiringStreams(snap *catalog.Snapshot) (streams []*catalog.Relation) {
	for _, t := range k.Log.Topics() {
		if rel, ok := snap.ByTopic(t.ID); ok && rel.Kind == catalog.Stream && !t.Internal && k.external.Retention(t.ID) > 0 {
			streams = append(streams, rel)
		}
	}
	return streams
}

func (k *kafkaShard) deleteExpired(ctx context.Context, snap *catalog.Snapshot, streams []*catalog.Relation) (err error) {
	if len(streams) == 0 {
		return nil
	}
	stored, now := k.storedEverywhere(ctx), clock.OrSystem(k.Clock).Now()
	for _, rel := range streams {
		retention := k.external.Retention(rel.Topic)
		if retention == 0 { // It was reset while the members answered.
			continue
		}
		expired, fault := k.Log.PositionAt(now.Add(-retention))
		if stored.Less(expired) {
			expired = stored
		}
		if fault == nil && !expired.IsZero() && k.Publisher.Awaits(snap, rel.ID, expired) == nil { // a new shard exports from the records
			fault = k.external.DeleteUpTo(ctx, rel.Topic, expired, stored)
		}
		err = errors.Join(err, fault)
	}
	return err
}

// storedEverywhere returns the Position that every member has in a checkpoint. It is zero while a member does not answer. It is also zero
// while some shard has no sound member, because that shard's node may return and need the records.
func (k *kafkaShard) storedEverywhere(ctx context.Context) log.Position {
	members := k.set.Members()
	for i, m := range members { // a replica that is down may be the only one with the rows that this member has lost
		members[i].Serving = m.Serving && !m.Damaged
	}
	if !shardset.AreAllComplete(members) {
		return log.Position{}
	}
	ctx, cancel := context.WithTimeout(ctx, shardset.SilentAfter)
	defer cancel()
	lowest, _ := k.stored()
	for _, m := range members {
		var at log.Position
		if m.Self {
			continue
		}
		if k.set.Call(ctx, m.Member, storedMethod, nil, &at) != nil {
			return log.Position{}
		}
		if at.Less(lowest) {
			lowest = at
		}
	}
	return lowest
}

// stored returns the Position up to which this node needs no record any more.
func (k *kafkaShard) stored() (log.Position, error) {
	at, err := checkpoint.FindPosition(k.Dir.FS, k.Dir.Join("circuits"))
	k.lacks.Lock()
	fresh := k.Dir.Meta.Fresh
	k.lacks.Unlock()
	// The next start may replace fresh stores, and a backup reads the log after it has uploaded its snapshot.
	if fresh || k.IsBackingUp() {
		return log.Position{}, err
	}
	return k.splits.oldestKept(at), err
}

func (k *kafkaShard) answerStored(context.Context, []byte) ([]byte, error) {
	at, err := k.stored()
	if err != nil {
		return nil, err
	}
	return json.Marshal(at)
}
