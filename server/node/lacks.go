package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

const (
	// regrownMark marks a topic that has got more partitions, so that a key may be in two of them.
	regrownMark = "added-partitions"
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
	// rekeyed has the topics whose tables have changed the form of their keys.
	rekeyed sync.Map
}

// noteLack remembers records that are missing from an append which the stores do not have. The first ones of a topic are stored before
// the stores move on, so that a crash does not hide them.
func (n *Node) noteLack(missing external.Lack) {
	if n.Sequencer == nil || n.Sequencer.HasApplied(missing.Position) {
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
	overdue := at.Sub(missing.Time) >= missing.Tombstones && at.Sub(n.dir.meta.Begun) >= max(missing.Tombstones, rebuildGrace)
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

// watchLacks raises alarms for records that the cluster removes after they were ordered and before they are applied.
func (n *Node) watchLacks(ctx context.Context) error {
	for {
		select {
		case <-n.lacks.noted:
		case <-ctx.Done():
			return nil
		}
		if l, ok := n.Log.(*external.Log); ok {
			err := n.Runner.WaitApplied(ctx, l.End())
			if err == nil {
				err = n.settleLacks(ctx, l, false)
			}
			if err != nil && ctx.Err() == nil {
				n.slog.Warn("the next start raises the alarm about records that the Kafka cluster has removed", "error", err)
			}
		}
	}
}

// settleLacks judges what the stores have missed, unless the operator has accepted it. Stores that were rebuilt are refused; others
// cannot be had in a better state, and get alarms. Errors: Corrupt (refused).
func (n *Node) settleLacks(ctx context.Context, l *external.Log, accepted bool) error {
	n.lacks.Lock()
	lacking, rebuilt := maps.Clone(n.dir.meta.Lacks), n.dir.meta.Rebuilding
	n.lacks.Unlock()
	if len(lacking) == 0 && !rebuilt {
		return nil
	}
	var decided map[log.TopicID]string
	if dropped, ok := lacking[droppedTopics]; ok && !accepted {
		var err error
		if decided, err = runner.DecidedByDropped(ctx, l, dropped.After); err != nil {
			return err
		}
	}
	var lost []string
	for _, rel := range n.Catalog.Current().Relations() {
		why, err := n.incomplete(l, rel, lacking)
		if dropped, ok := decided[rel.Topic]; ok && rel.Kind == catalog.Table {
			why = fmt.Sprintf("has records that were judged without the dropped table %q, to which a foreign key connected it", dropped)
		}
		if err == nil && why != "" && !accepted {
			if lost = append(lost, fmt.Sprintf("%s %q %s", rel.Kind, rel.Name, why)); !rebuilt {
				err = l.RaiseLoss(ctx, rel.Topic, lost[len(lost)-1])
			}
		}
		if err != nil {
			return err
		}
	}
	if rebuilt && len(lost) > 0 {
		slices.Sort(lost)
		return errs.New(errs.Corrupt, "cannot rebuild the data directory from the Kafka cluster: %s", strings.Join(lost, "; ")).WithHint(rebuildFromCluster)
	}
	n.lacks.Lock()
	defer n.lacks.Unlock()
	maps.DeleteFunc(n.dir.meta.Lacks, func(id string, now lack) bool { return lacking[id] == now })
	n.dir.meta.Rebuilding = false
	return n.dir.writeMeta()
}

const rebuildFromCluster = "Start on the earlier data directory, or on one that `miracledb restore --to-latest` has made. To go on with what is left, start once with --brokers-accept-loss."

// incomplete says why a relation may have other rows for want of records; "": it has the right ones.
func (n *Node) incomplete(l *external.Log, rel *catalog.Relation, lacking map[string]lack) (why string, err error) {
	if rel.Kind != catalog.Table && rel.Kind != catalog.Stream {
		return "", nil
	}
	if registry, ok := l.Topic(log.SchemasTopic); ok && lacking[registry.ID.String()] != (lack{}) {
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
	if why, err = n.uncompactable(l, rel); why != "" {
		why = fmt.Sprintf("lacks records that compaction has removed from topic %s, and needs them because %s", rel.TopicName, why)
	}
	return why, err
}

// uncompactable says why the last record of each key may not give a table's rows; "": it does.
func (n *Node) uncompactable(l *external.Log, rel *catalog.Relation) (string, error) {
	_, rekeyed := n.lacks.rekeyed.Load(rel.Topic)
	switch view := readsEarlierRows(n.Catalog.Current(), rel); {
	case view != nil:
		return fmt.Sprintf("materialized view %q has joined events with its rows as they were then", view.Name), nil
	case rel.Constrained() || len(n.Catalog.Current().Referring(rel.ID)) > 0:
		return "UNIQUE or FOREIGN KEY constraints have judged other records by them", nil
	case l.Marked(rel.Topic, string(ingest.KeysUnrelated)):
		return "the keys of its records do not name their rows", nil
	case rekeyed || l.Marked(rel.Topic, regrownMark):
		return "the form of its keys or the number of its partitions has changed", nil
	case l.Marked(rel.Topic, string(ingest.KeysRespelled)):
		t, _ := l.TopicByID(rel.Topic)
		if both, err := l.Wrote(t); both || err != nil {
			return "SQL and producers give a row different keys or partitions", err
		}
	}
	if replaced, err := n.rejects(rel, func(r row.Row) bool { return !r[1].IsNull() }); replaced || err != nil {
		return "a rejected record may have replaced one with the same key", err
	}
	return "", nil
}

// readsEarlierRows returns a view over a relation, or over its views, whose rows depend on what the relation held in the past; nil: none.
func readsEarlierRows(snap *catalog.Snapshot, rel *catalog.Relation) *catalog.Relation {
	seen := map[*catalog.Relation]bool{}
	for todo := snap.Dependents(rel.ID); len(todo) > 0; todo = todo[1:] {
		view := todo[0]
		if view.Temporal || view.Final {
			return view
		}
		if !seen[view] {
			seen[view], todo = true, append(todo, snap.Dependents(view.ID)...)
		}
	}
	return nil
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
