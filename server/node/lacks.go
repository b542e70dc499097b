package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

const (
	// droppedTopics is the key in meta.Lacks for all topics that were dropped.
	droppedTopics = "dropped"
	// dropPatience bounds how long a DROP waits for its checkpoint: it may be what ends a slow view.
	dropPatience = 20 * time.Second
	// rebuildGrace is how long a rebuild may take over a topic whose delete.retention.ms is too short for any reader.
	rebuildGrace = time.Minute
)

// lack is what the stores have missed of a topic, because a Kafka cluster had removed it.
type lack struct {
	// Cut is set when retention or a deletion did it, and not only compaction.
	Cut bool `json:"cut,omitempty"`
	// Deletes is set when compaction may have removed the delete of a row that the stores have.
	Deletes bool `json:"deletes,omitempty"`
	// After is the Position before the first such append, and Time that of the newest.
	After log.Position `json:"after,omitzero"`
	Time  time.Time    `json:"time"`
}

// lacks guards meta.Lacks.
type lacks struct {
	sync.Mutex
	noted chan struct{} // capacity 1
	// needed says why a table needs all records of its topic, by the id of either: see noteDefinition.
	needed sync.Map
}

// noteLack remembers records that are missing from an append which the stores do not have. The first ones of a topic are stored before
// the stores move on, so that a crash does not hide them.
func (n *Node) noteLack(missing external.Lack) {
	if n.Runner == nil || n.Runner.HasApplied(missing.Position) {
		return
	}
	n.lacks.Lock()
	defer n.lacks.Unlock()
	if n.dir.meta.Lacks == nil {
		n.dir.meta.Lacks = map[string]lack{}
	}
	key := missing.Topic.String()
	if missing.Dropped {
		key = droppedTopics
	}
	before, known := n.dir.meta.Lacks[key]
	// Compaction removes a delete no sooner than Tombstones after the row's earlier records, which stores that began later never saw.
	at := orSystem(n.config.Log.Clock).Now()
	age := at.Sub(n.dir.meta.Begun)
	overdue := at.Sub(missing.Time) >= missing.Tombstones && age >= missing.Tombstones && (!n.dir.meta.Fresh || age >= rebuildGrace)
	now := lack{Cut: before.Cut || !missing.Compacted, Deletes: before.Deletes || overdue, After: before.After, Time: missing.Time}
	if after := (log.Position{Epoch: missing.Position.Epoch, Sequence: missing.Position.Sequence - 1}); !known || after.Less(now.After) {
		now.After = after
	}
	if n.dir.meta.Lacks[key] = now; !known || now.After != before.After || now.Cut != before.Cut || now.Deletes != before.Deletes {
		if err := n.dir.writeMeta(); err != nil {
			n.fatal(err)
		}
	}
	select {
	case n.lacks.noted <- struct{}{}:
	default:
	}
}

// beforeDrop checkpoints the stores before a table goes whose foreign keys have judged records of others, since a replay could not
// judge them again. A crash before the next checkpoint raises an alarm for those that came in between.
func (n *Node) beforeDrop(ctx context.Context, topic log.TopicID) {
	snap := n.Catalog.Current()
	if rel, ok := snap.ByTopic(topic); !ok || len(rel.ForeignKeys)+len(snap.Referring(rel.ID)) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dropPatience)
	defer cancel()
	held, err := n.Versions.Acquire(ctx, n.Log.End())
	if err == nil {
		err = errors.Join(held.Release(), n.Runner.Checkpoint(ctx))
	}
	if err != nil {
		n.slog.Warn("a table is dropped without a checkpoint before it", "error", err)
	}
}

// watchLacks judges records that the cluster removes after they were ordered and before they are applied.
func (n *Node) watchLacks(ctx context.Context) error {
	for {
		select {
		case <-n.lacks.noted:
		case <-ctx.Done():
			return nil
		}
		switch err := n.settleLacks(ctx, false); {
		case err == nil || ctx.Err() != nil:
		case n.replica != nil:
			return err
		default:
			n.slog.Warn("the next start raises the alarm about records that the Kafka cluster has removed", "error", err)
		}
	}
}

// acceptsLoss reports whether the operator lets this start go on with what is left.
func (n *Node) acceptsLoss() bool { return n.config.Cluster.AcceptLoss || n.dir.has(rebuildSignal) }

func (n *Node) settleLacksAtStart(ctx context.Context) error {
	return n.settleLacks(ctx, n.acceptsLoss())
}

// awaitReplacements waits until the tables have the log, and the records by which compaction may have replaced the missing ones. A follower
// also learns of the DROP for which a topic was deleted.
func (n *Node) awaitReplacements(ctx context.Context, lacking map[string]lack) error {
	shared := n.Log.(log.SharedLog)
	for key, missed := range lacking {
		id, err := catalog.ParseTopicID(key)
		if rel, ok := n.Catalog.Current().ByTopic(id); err != nil || !ok || missed.Cut || rel.Kind != catalog.Table {
			id = log.CatalogTopicID
		}
		if shared.CatchUp(ctx, id) != nil && ctx.Err() != nil { // a topic that cannot be read has an alarm
			return ctx.Err()
		}
	}
	return n.Runner.WaitApplied(ctx, shared.End())
}

// settleLacks judges what the stores have missed, unless the operator has accepted it. Stores that were rebuilt are refused, and so are a
// follower's. A writer's others cannot be had in a better state, and get alarms. Errors: Corrupt (refused).
func (n *Node) settleLacks(ctx context.Context, accepted bool) error {
	n.lacks.Lock()
	lacking, rebuilt := maps.Clone(n.dir.meta.Lacks), n.dir.meta.Rebuilding
	n.lacks.Unlock()
	if len(lacking) == 0 && !rebuilt {
		return nil
	}
	if !accepted && !(n.config.kafkaMember() && n.acceptsLossOfShard()) {
		if err := n.awaitReplacements(ctx, lacking); err != nil {
			return err
		}
		if err := n.judgeLacks(ctx, lacking, rebuilt || n.replica != nil); err != nil {
			return err
		}
	}
	n.lacks.Lock()
	defer n.lacks.Unlock()
	if err := n.noteGaps(lacking); err != nil {
		return err
	}
	maps.DeleteFunc(n.dir.meta.Lacks, func(id string, now lack) bool { return lacking[id] == now })
	n.dir.meta.Rebuilding, n.dir.meta.Fresh = false, false
	return n.dir.writeMeta()
}

// noteGaps ends the past of the tables that have missed records at their newest record, which may be the one that replaced them. The caller holds n.lacks.
func (n *Node) noteGaps(lacking map[string]lack) error {
	gaps := map[string]log.Position{}
	for _, t := range n.Log.Topics() {
		key := t.ID.String()
		until := n.dir.meta.Gaps[key]
		_, lacks := lacking[key]
		if rel, ok := n.Catalog.Current().ByTopic(t.ID); !ok || rel.Kind != catalog.Table {
			lacks = false
		}
		for i := int32(0); i < t.Partitions && lacks; i++ {
			at, err := n.Log.PositionOf(log.Partition{Topic: t.ID, Index: i}, math.MaxInt64)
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
	n.dir.meta.Gaps = gaps
	n.announceGaps()
	return nil
}

// announceGaps tells the readers of the past about meta.Gaps.
func (n *Node) announceGaps() {
	for key, until := range n.dir.meta.Gaps {
		if id, err := catalog.ParseTopicID(key); err == nil {
			n.Catalog.SetGap(id, until)
		}
	}
}

// judgeLacks raises an alarm for each relation that may have other rows, or with refuse returns an error that names them all.
func (n *Node) judgeLacks(ctx context.Context, lacking map[string]lack, refuse bool) error {
	decided, err := n.decidedByDropped(ctx, lacking)
	if err != nil {
		return err
	}
	var lost []string
	for _, rel := range n.Catalog.Current().Relations() {
		why, err := n.incomplete(ctx, rel, lacking)
		if dropped, ok := decided[rel.Topic]; ok && rel.Kind == catalog.Table {
			why = fmt.Sprintf("has records that were checked without the dropped table %q, to which a foreign key connected it", dropped)
		}
		if err == nil && why != "" {
			if lost = append(lost, fmt.Sprintf("%s %q %s", rel.Kind, rel.Name, why)); !refuse {
				err = n.external.RaiseLoss(ctx, rel.Topic, lost[len(lost)-1])
			}
		}
		if err != nil {
			return err
		}
	}
	if slices.Sort(lost); refuse && len(lost) > 0 {
		return errs.New(errs.Corrupt, "cannot rebuild the data directory from the Kafka cluster: %s", strings.Join(lost, "; ")).WithHint(rebuildFromCluster)
	}
	return nil
}

// decidedByDropped is runner.DecidedByDropped from the first missing record of a topic that the log does not have any more.
func (n *Node) decidedByDropped(ctx context.Context, lacking map[string]lack) (map[log.TopicID]string, error) {
	var first *log.Position
	for key, missed := range lacking {
		id, err := catalog.ParseTopicID(key)
		if _, there := n.Log.TopicByID(id); (err != nil || !there) && (first == nil || missed.After.Less(*first)) {
			first = &missed.After
		}
	}
	if first == nil {
		return nil, nil
	}
	return runner.DecidedByDropped(ctx, n.Log, *first)
}

const rebuildFromCluster = "Start on the earlier data directory, or on one from `miracledb restore --to-latest`. To continue with what is left, start once with --brokers-accept-loss."

// incomplete reports why a relation may have other rows for want of records; "": it has the right ones.
func (n *Node) incomplete(ctx context.Context, rel *catalog.Relation, lacking map[string]lack) (why string, err error) {
	if rel.Kind != catalog.Table && rel.Kind != catalog.Stream {
		return "", nil
	}
	if registry, ok := n.Log.Topic(log.SchemasTopic); ok && lacking[registry.ID.String()] != (lack{}) {
		if unknown, err := n.rejects(rel, func(r row.Row) bool { return strings.Contains(r[0].Str(), "is not registered") }); unknown || err != nil {
			return "has rejected records whose schemas the cluster may have removed from topic " + log.SchemasTopic, err
		}
	}
	missed, ok := lacking[rel.Topic.String()]
	expired := rel.Retention > 0 && missed.Time.Add(rel.Retention).Before(orSystem(n.config.Log.Clock).Now())
	switch {
	case !ok || rel.Kind == catalog.Stream && expired && len(n.Catalog.Current().Dependents(rel.ID)) == 0:
		return "", nil
	case missed.Cut || rel.Kind == catalog.Stream:
		return "lacks records that the cluster has removed from topic " + rel.TopicName, nil
	case missed.Deletes:
		return fmt.Sprintf("may lack deletes: it is behind topic %s by more than that topic's delete.retention.ms", rel.TopicName), nil
	}
	if why, err = n.uncompactable(ctx, rel); why != "" {
		why = fmt.Sprintf("lacks records that compaction has removed from topic %s, and needs them because %s", rel.TopicName, why)
	}
	return why, err
}

// rejects reports whether a relation has a rejected record that matches.
func (n *Node) rejects(rel *catalog.Relation, match func(row.Row) bool) (found bool, err error) {
	rejected, ok := n.Catalog.Current().RejectedOf(rel.ID)
	if !ok {
		return false, nil
	}
	it := n.Tables.Scan(rejected.ID, nil, nil, false)
	for !found && err == nil && it.Next() {
		var r row.Row
		r, err = rows.Decode(rejected, it.Value())
		found = err == nil && match(r)
	}
	return found, errors.Join(err, it.Err(), it.Close())
}
