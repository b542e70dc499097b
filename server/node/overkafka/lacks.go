package overkafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A Kafka cluster may remove records, by retention or compaction, before this node's stores have applied them. Such missed records are a
// "lack", and are noted for each topic in the data directory. They are judged later, because many lacks are harmless: the rows may have
// expired, or a later record of the same key may have replaced them. A harmful lack raises an alarm, stops a stream, or refuses the start.

const (
	// droppedTopics is the key in datadir.Meta.Lacks for all topics that were dropped.
	droppedTopics = "dropped"
	// dropPatience bounds how long a DROP waits for its checkpoint: it may be what ends a slow view.
	dropPatience = 20 * time.Second
	// rebuildGrace is how long a rebuild may take over a topic whose delete.retention.ms is too short for any reader.
	rebuildGrace = time.Minute
)

// lacks guards datadir.Meta.Lacks.
type lacks struct {
	sync.Mutex
	noted chan struct{} // capacity 1
	// needed says why a table needs all records of its topic, even those that compaction removes. A key is a topic's or a table's id.
	needed sync.Map
	// latest is the catalog by which a node that is behind judges what is missing.
	latest atomic.Pointer[latestCatalog]
}

// noteLack remembers records that are missing from an append which the stores do not have. The first ones of a topic are stored before
// the stores move on, so that a crash does not hide them.
func (k *overKafka) noteLack(missing external.Lack) {
	if k.Runner == nil || !missing.Unread && k.Runner.HasApplied(missing.Position) {
		return
	}
	k.lacks.Lock()
	defer k.lacks.Unlock()
	if k.Dir.Meta.Lacks == nil {
		k.Dir.Meta.Lacks = map[string]datadir.Lack{}
	}
	key := missing.Topic.String()
	if missing.Dropped {
		key = droppedTopics
	}
	before, known := k.Dir.Meta.Lacks[key]
	// Compaction removes a delete no sooner than Tombstones after the row's earlier records, which stores that began later never saw.
	at := clock.OrSystem(k.Clock).Now()
	age := at.Sub(k.Dir.Meta.Begun)
	isInGrace := k.Dir.Meta.Fresh && age < rebuildGrace
	overdue := at.Sub(missing.Time) >= missing.Tombstones && age >= missing.Tombstones && !isInGrace
	now := datadir.Lack{Cut: before.Cut || !missing.Compacted, Deletes: before.Deletes || overdue, After: before.After, Time: missing.Time}
	if after := (log.Position{Epoch: missing.Position.Epoch, Sequence: missing.Position.Sequence - 1}); !known || after.Less(now.After) {
		now.After = after
	}
	k.Dir.Meta.Lacks[key] = now
	if !known || now.After != before.After || now.Cut != before.Cut || now.Deletes != before.Deletes {
		if err := k.Dir.WriteMeta(); err != nil {
			k.Fatal(err)
		}
	}
	select {
	case k.lacks.noted <- struct{}{}:
	default:
	}
}

// beforeDrop checkpoints the stores before a table with foreign keys, from or to it, is dropped. Its rows have decided which records of
// other tables were rejected, and a replay could not repeat that without its topic. If records arrive between this checkpoint and the
// drop, a crash before the next checkpoint raises an alarm.
func (k *overKafka) beforeDrop(ctx context.Context, topic log.TopicID) {
	snap := k.Catalog.Current()
	if rel, ok := snap.ByTopic(topic); !ok || len(rel.ForeignKeys) == 0 && !snap.IsReferredTo(rel.ID) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	held, err := k.Versions.Acquire(ctx, k.Log.End())
	if err == nil {
		err = errors.Join(held.Release(), k.Runner.Checkpoint(ctx))
	}
	if err != nil {
		k.Logger.Warn("a table is dropped without a checkpoint before it", "error", err)
	}
}

// watchLacks judges records that the cluster removes after they were ordered and before they are applied.
func (k *overKafka) watchLacks(ctx context.Context) error {
	for {
		select {
		case <-k.lacks.noted:
		case <-ctx.Done():
			return nil
		}
		switch err := k.settleLacks(ctx, false); {
		case err == nil || ctx.Err() != nil:
		case k.traits.FailsOver:
			return err
		default:
			k.Logger.Warn("the next start raises the alarm about records that the Kafka cluster has removed", "error", err)
		}
	}
}

// awaitReplacements waits until the tables have applied their compacted topics to the end, where the records are that replaced the missing
// ones. For any other lack it catches up with the catalog's topic, so that a follower learns of a DROP that has deleted the topic.
func (k *overKafka) awaitReplacements(ctx context.Context, lacking map[string]datadir.Lack) error {
	shared := k.shared
	for key, missed := range lacking {
		id, err := catalog.ParseTopicID(key)
		if rel, ok := k.Catalog.Current().ByTopic(id); err != nil || !ok || missed.Cut || rel.Kind != catalog.Table {
			id = log.CatalogTopicID
		}
		if shared.CatchUp(ctx, id) != nil && ctx.Err() != nil { // a topic that cannot be read has an alarm
			return ctx.Err()
		}
	}
	return k.Runner.WaitApplied(ctx, shared.End())
}

// settleLacks judges the noted lacks, unless the operator has accepted them, and then clears them. A harmful lack is an error if the stores
// were just rebuilt or the node can be a follower. The only writer's existing stores are the best copy there is, so they only get alarms.
// Errors: Corrupt.
func (k *overKafka) settleLacks(ctx context.Context, accepted bool) error {
	k.lacks.Lock()
	lacking, rebuilt := maps.Clone(k.Dir.Meta.Lacks), k.Dir.Meta.Rebuilding
	k.lacks.Unlock()
	if len(lacking) == 0 && !rebuilt {
		return nil
	}
	if !accepted && !k.acceptsLacks() {
		if err := k.awaitReplacements(ctx, lacking); err != nil {
			return err
		}
		if err := k.judgeLacks(ctx, lacking, rebuilt || k.traits.FailsOver); err != nil {
			return err
		}
	}
	k.lacks.Lock()
	defer k.lacks.Unlock()
	if err := k.noteGaps(lacking); err != nil {
		return err
	}
	maps.DeleteFunc(k.Dir.Meta.Lacks, func(id string, now datadir.Lack) bool { return lacking[id] == now })
	k.Dir.Meta.Rebuilding, k.Dir.Meta.Fresh = false, false
	return k.Dir.WriteMeta()
}

// noteGaps records, for each table with a lack, the Position of its newest record. Only from there on are its rows known to be right,
// because that record may be the one that replaced a missed one. The caller holds k.lacks.
func (k *overKafka) noteGaps(lacking map[string]datadir.Lack) error {
	gaps := map[string]log.Position{}
	for _, t := range k.Log.Topics() {
		key := t.ID.String()
		until := k.Dir.Meta.Gaps[key]
		_, lacks := lacking[key]
		if rel, ok := k.Catalog.Current().ByTopic(t.ID); !ok || rel.Kind != catalog.Table {
			lacks = false
		}
		for i := int32(0); i < t.Partitions && lacks; i++ {
			at, err := k.Log.PositionOf(log.Partition{Topic: t.ID, Index: i}, math.MaxInt64)
			if err != nil && !errors.Is(err, log.ErrUnknownPartition) {
				return err
			}
			if until.Less(at) {
				until = at
			}
		}
		if !until.IsZero() {
			gaps[key] = until
		}
	}
	k.Dir.Meta.Gaps = gaps
	k.announceGaps()
	return nil
}

// announceGaps passes the Positions that noteGaps has stored to the catalog, for the queries that read a table's past.
func (k *overKafka) announceGaps() {
	for key, until := range k.Dir.Meta.Gaps {
		if id, err := catalog.ParseTopicID(key); err == nil {
			k.Catalog.SetGap(id, until)
		}
	}
}

// rebuilding reports whether the stores were empty or restored, and have not caught up yet. Such a node serves nobody, so it is refused
// instead of being left to run without some rows.
func (k *overKafka) rebuilding() bool {
	k.lacks.Lock()
	defer k.lacks.Unlock()
	return k.Dir.Meta.Rebuilding
}

// judgeLacks raises an alarm for each relation that may have other rows, or with refuse returns an error that names them all. A stream of
// a sharded cluster is stopped instead.
func (k *overKafka) judgeLacks(ctx context.Context, lacking map[string]datadir.Lack, refuse bool) error {
	decided, err := k.decidedByDropped(ctx, lacking)
	if err != nil {
		return err
	}
	untimed, err := k.findUntimed(ctx, lacking)
	if err != nil {
		return err
	}
	var lost []string
	for _, rel := range k.Catalog.Current().WithInternal() {
		why, err := k.incomplete(ctx, rel, lacking)
		if why == "" && slices.Contains(untimed, rel.ID) {
			why = runner.LacksTime
		}
		if dropped, ok := decided[rel.Topic]; ok && rel.Kind == catalog.Table {
			why = fmt.Sprintf("has records that were checked without the dropped table %q, to which a foreign key connected it", dropped)
		}
		if err != nil {
			return err
		}
		if why == "" {
			continue
		}
		_, sharded := rel.ShardKey()
		mayStop := rel.Kind == catalog.Stream && (sharded || k.stopsAnyStream)
		if mayStop && !k.rebuilding() {
			err = k.stopStream(rel.Topic, "it "+why)
		} else {
			lost = append(lost, fmt.Sprintf("%s %q %s", rel.Kind, rel.Name, why))
			if !refuse {
				err = k.external.RaiseLoss(ctx, rel.Topic, lost[len(lost)-1])
			}
		}
		if err != nil {
			return err
		}
	}
	slices.Sort(lost)
	if refuse && len(lost) > 0 {
		return errs.New(errs.Corrupt, "cannot rebuild the data directory from the Kafka cluster: %s", strings.Join(lost, "; ")).WithHint("%s", k.incompleteLogHint)
	}
	return nil
}

// findUntimed returns the streams whose watermarks cannot be replayed, if the stores have missed clock events in log.TimeTopic.
func (k *overKafka) findUntimed(ctx context.Context, lacking map[string]datadir.Lack) ([]delta.RelationID, error) {
	topic, _ := k.Log.Topic(log.TimeTopic)
	if _, missed := lacking[topic.ID.String()]; !missed {
		return nil, nil
	}
	return runner.FindUntimed(ctx, k.Log)
}

// decidedByDropped returns the topics of the tables whose rows may be wrong because the stores have missed records of a dropped table, to
// which a foreign key connected them. Each has the name of that dropped table.
func (k *overKafka) decidedByDropped(ctx context.Context, lacking map[string]datadir.Lack) (map[log.TopicID]string, error) {
	var first *log.Position
	for key, missed := range lacking {
		id, err := catalog.ParseTopicID(key)
		if _, there := k.Log.TopicByID(id); (err != nil || !there) && (first == nil || missed.After.Less(*first)) {
			first = &missed.After
		}
	}
	if first == nil {
		return nil, nil
	}
	return runner.DecidedByDropped(ctx, k.Log, *first)
}

// incomplete reports why a relation may have other rows for want of records; "": it has the right ones.
func (k *overKafka) incomplete(ctx context.Context, rel *catalog.Relation, lacking map[string]datadir.Lack) (why string, err error) {
	if rel.Kind != catalog.Table && rel.Kind != catalog.Stream {
		return "", nil
	}
	if registry, ok := k.Log.Topic(log.SchemasTopic); ok && lacking[registry.ID.String()] != (datadir.Lack{}) {
		lacksSchema := func(r row.Row) bool { return strings.Contains(r[rejectedReason].Str(), "is not registered") }
		if unknown, err := k.rejects(rel, lacksSchema); unknown || err != nil {
			return "has rejected records whose schemas the cluster may have removed from topic " + log.SchemasTopic, err
		}
	}
	missed, ok := lacking[rel.Topic.String()]
	if !ok {
		return "", nil
	}
	newest, err := k.Log.PositionAt(missed.Time)
	switch {
	case err != nil:
		return "", err
	case k.whyNeeded(k.Catalog.Current(), clock.OrSystem(k.Clock).Now(), external.Lack{Topic: rel.Topic, Position: newest, Time: missed.Time}) == "":
		return "", nil
	case missed.Cut || rel.Kind == catalog.Stream:
		return "lacks records that the cluster has removed from topic " + rel.TopicName, nil
	case missed.Deletes:
		return fmt.Sprintf("may lack deletes: it is behind topic %s by more than that topic's delete.retention.ms", rel.TopicName), nil
	}
	if why, err = k.uncompactable(ctx, rel); why != "" {
		why = fmt.Sprintf("lacks records that compaction has removed from topic %s, and needs them because %s", rel.TopicName, why)
	}
	return why, err
}

// The indexes of two of catalog.RejectedColumns.
const (
	rejectedReason = 0
	rejectedKey    = 1
)

// rejects reports whether a relation has a rejected record that matches.
func (k *overKafka) rejects(rel *catalog.Relation, match func(row.Row) bool) (found bool, err error) {
	rejected, ok := k.Catalog.Current().RejectedOf(rel.ID)
	if !ok {
		return false, nil
	}
	it := k.Tables.Scan(rejected.ID, nil, nil, false)
	for !found && err == nil && it.Next() {
		var r row.Row
		r, err = rows.Decode(rejected, it.Value())
		found = err == nil && match(r)
	}
	return found, errors.Join(err, it.Err(), it.Close())
}

// stopStream records that the stores have missed records of a stream. The record is durable before the stores move on.
func (k *overKafka) stopStream(topic log.TopicID, what string) error {
	k.lacks.Lock()
	defer k.lacks.Unlock()
	if k.Dir.Meta.Lost[topic.String()] != "" {
		return nil
	}
	before, lost := k.Dir.Meta.Lost, map[string]string{topic.String(): what}
	maps.Copy(lost, before)
	k.Dir.Meta.Lost = lost
	if err := k.Dir.WriteMeta(); err != nil {
		k.Dir.Meta.Lost = before // Otherwise a second attempt would assume that the loss is stored.
		return err
	}
	k.AnnounceLosses()
	k.Logger.Error("a stream has lost rows, and cannot be read on this node", "cause", what, "hint", catalog.LossRemedy)
	return nil
}
