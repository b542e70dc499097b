package runner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/views/catalog"
)

// A store that is missing or outdated is rebuilt by replaying the log. That gives wrong rows if the log has lost records, through
// retention, compaction or a dropped topic. An append that has lost records to retention or compaction is called thinned. The checks in
// this file run before such a replay, and refuse it if it would lose rows.

// ErrIncompleteLog is wrapped in the error of a rebuild that would lose rows.
var ErrIncompleteLog = errors.New("the log no longer has all records that the rows came from")

// CheckStores refuses to rebuild a missing store if the log lacks some of the store's records. rebuildsAll says that the existing stores must
// be rebuilt too, for example because they have removed expired rows, which a replay would then neither see nor expire. CheckStores uses the
// fields FS, Dir, Log, Clock, Tables, Views and Columnar of o. Errors: ErrIncompleteLog.
func CheckStores(ctx context.Context, o Options) (rebuildsAll bool, err error) {
	saved, err := checkpoint.Exists(o.FS, o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	empty := map[string]bool{"tables": o.Tables.Position().IsZero(), "views": o.Views.Position().IsZero(),
		"columnar": o.Columnar.DurablePosition().IsZero(), "circuits": !saved}
	stores := len(empty)
	// From here on, the map has only the names of the empty stores.
	maps.DeleteFunc(empty, func(_ string, is bool) bool { return !is })
	if len(empty) == 0 {
		return false, nil
	}
	c, err := readLineage(ctx, o.Log)
	if err != nil {
		return false, err
	}
	// A replay reads the changes of existing tables from their undo records. If old undo records are gone, the tables must be rebuilt too.
	rebuildsAll = !o.Tables.UndoFloor().IsZero()
	hasAnyStore := len(empty) < stores
	// The existing stores are also rebuilt if the replay needs rows that have expired from them, or if a view's rows cannot be computed from
	// its current inputs (KeepsRows). The same holds if an append-only view has lost its rows, which are in the column store.
	for id, rel := range c.relations {
		needsExpiredRows := rel.Expires() && (empty["columnar"] || c.isViewInput[id] || rel.Kind == catalog.MaterializedView)
		hasLostAppendedRows := rel.AppendOnly && empty["columnar"]
		if hasAnyStore && (needsExpiredRows || hasLostAppendedRows || rel.KeepsRows) {
			rebuildsAll = true
		}
	}
	// If only the views or their circuits are rebuilt, only the inputs of the views must be complete in the log.
	err = c.check(ctx, o.Clock.Now(), rebuildsAll || empty["tables"] || empty["columnar"])
	if errors.Is(err, ErrIncompleteLog) {
		return false, errs.New(errs.Corrupt, "cannot rebuild the missing %s: %w", strings.Join(slices.Sorted(maps.Keys(empty)), ", "), err)
	}
	return rebuildsAll, err
}

// CheckAges refuses a store that has been replaced by an older copy, if the log cannot bring that copy up to date. Every store was durable at
// the newest checkpoint, and the log keeps all appends after that checkpoint. So if an append after a store's Position has lost records, the
// store must be an older copy. CheckAges uses the same fields of o as CheckStores. Errors: ErrIncompleteLog.
func CheckAges(ctx context.Context, o Options) error {
	saved, err := checkpoint.FindPosition(o.FS, o.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	old := map[string]log.Position{"tables": o.Tables.Position(), "views": o.Views.Position(), "columnar": o.Columnar.DurablePosition(), "circuits": saved}
	// keepBefore removes from the map old each store that is empty or has reached p.
	keepBefore := func(p log.Position) {
		maps.DeleteFunc(old, func(_ string, at log.Position) bool { return at.IsZero() || !at.Less(p) })
	}
	keepBefore(o.Log.End())
	if len(old) == 0 {
		return nil
	}
	// The scan finds the last append that has lost records. The callback returns false so that the scan continues to the log's end.
	var lastIncomplete log.Position
	oldest := slices.MinFunc(slices.Collect(maps.Values(old)), log.Position.Compare)
	_, err = (&lineage{log: o.Log}).scan(ctx, oldest, o.Log.End(), func(e *log.Entry) bool {
		if e.Thinned {
			lastIncomplete = e.Position
		}
		return false
	})
	// If the log no longer has the appends after the oldest store, every store that is behind the newest checkpoint is an older copy.
	if errors.Is(err, log.ErrHistoryRemoved) {
		lastIncomplete = saved
	} else if err != nil && !errs.Is(err, errs.Corrupt) { // The replay reports a damaged log itself, with advice on repair.
		return err
	}
	keepBefore(lastIncomplete)
	if len(old) == 0 {
		return nil
	}
	c, err := readLineage(ctx, o.Log)
	if err != nil {
		return err
	}
	// An outdated heap of tables or column store needs the records of all relations. The other stores need only those of the views' inputs.
	if err = c.check(ctx, o.Clock.Now(), !old["tables"].IsZero() || !old["columnar"].IsZero()); errors.Is(err, ErrIncompleteLog) {
		return errs.New(errs.Corrupt, "cannot update the outdated copy of %s: %w", strings.Join(slices.Sorted(maps.Keys(old)), ", "), err)
	}
	return err
}

// CheckRebuild checks that a replay of the whole log would produce the current rows. Errors: ErrIncompleteLog.
func CheckRebuild(ctx context.Context, l log.Log, now time.Time) error {
	c, err := readLineage(ctx, l)
	if err != nil {
		return err
	}
	return c.check(ctx, now, true)
}

// readLineage reads the catalog's topic, and returns what a rebuild needs to know about the relations that it defines.
func readLineage(ctx context.Context, l log.Log) (*lineage, error) {
	c := &lineage{log: l, relations: map[delta.RelationID]*catalog.Relation{}, isViewInput: map[delta.RelationID]bool{},
		topics: map[log.TopicID]*topicInfo{}, foreignKeys: map[[2]log.TopicID]*foreignKeyPeriod{}}
	if err := c.read(ctx); err != nil {
		return nil, err
	}
	for _, rel := range c.relations {
		if rel.Kind == catalog.MaterializedView {
			c.markInputs(rel, c.isViewInput)
		}
	}
	return c, nil
}

// markInputs adds to the set marked each relation that a view reads, directly or through other views.
func (c *lineage) markInputs(view *catalog.Relation, marked map[delta.RelationID]bool) {
	for _, id := range view.DependsOn {
		if in := c.relations[id]; in != nil && !marked[id] {
			marked[id] = true
			c.markInputs(in, marked)
		}
	}
}

// check returns ErrIncompleteLog, with a list of the losses, if a replay would not produce the current rows. Unless all is set, it checks
// only the relations that materialized views read.
func (c *lineage) check(ctx context.Context, now time.Time, all bool) error {
	untimed, err := c.findUntimed(ctx)
	if err != nil {
		return err
	}
	var lost []string
	for _, id := range untimed {
		lost = append(lost, fmt.Sprintf("stream %q %s", c.relations[id].Name, LacksTime))
	}
	for _, id := range slices.Sorted(maps.Keys(c.relations)) {
		rel := c.relations[id]
		if all && c.hasRepairedStreamRecords(rel) {
			lost = append(lost, fmt.Sprintf("stream %q would get the rows twice that retry_rejected has repaired", c.relations[rel.Of].Name))
		}
		isRebuilt := all || c.isViewInput[id]
		if !rel.IsTableOrStream() || !isRebuilt {
			continue
		}
		// A keyed stream counts as a table here, whose compaction is no loss, because only the erasure of a key rewrites its segments.
		why, err := c.describeMissing(ctx, rel.Topic, rel.AsTable().Kind)
		if err == nil && why != "" && rel.Expires() {
			if c.isViewInput[id] {
				why += ", and a materialized view keeps its expired rows"
			} else if recent, rerr := c.mayLackRecordsSince(ctx, rel.Topic, time.UnixMicro(rel.Horizon(now))); !recent {
				why, err = "", rerr // The missing records are so old that their rows have expired.
			}
		}
		if err != nil {
			return err
		}
		if why != "" {
			lost = append(lost, fmt.Sprintf("%s %q lacks %s", rel.Kind, rel.Name, why))
		}
	}
	decided, err := c.findDependentOnDropped(ctx)
	// The messages that the next loop adds are sorted afterwards, because a map has no stable order.
	others := len(lost)
	for id, dropped := range decided {
		lost = append(lost, fmt.Sprintf("rows of table %q were decided by a foreign key with the dropped table %q", c.topics[id].name, dropped))
	}
	slices.Sort(lost[others:])
	if err != nil || len(lost) == 0 {
		return err
	}
	return errs.New(errs.NotFound, "%w: %s", ErrIncompleteLog, strings.Join(lost[:min(len(lost), 10)], "; "))
}

// hasRepairedStreamRecords reports whether rel stores the rejected records of an unsharded stream, and the function retry_rejected has
// inserted the rows of some of those records again. A replay would give the stream such rows twice.
func (c *lineage) hasRepairedStreamRecords(rel *catalog.Relation) bool {
	stream := c.relations[rel.Of]
	return rel.Repaired != nil && stream != nil && stream.Kind == catalog.Stream && stream.Options[catalog.ShardKeyOption] == ""
}

// lineage summarizes the catalog's history: which topics the rows of each relation depend on, directly or through views and foreign keys.
type lineage struct {
	log         log.Log
	relations   map[delta.RelationID]*catalog.Relation
	isViewInput map[delta.RelationID]bool // the relations that a materialized view reads, directly or through other views
	topics      map[log.TopicID]*topicInfo
	foreignKeys map[[2]log.TopicID]*foreignKeyPeriod // by the topics of the referencing and the referenced table
}

// topicInfo is the topic of a table or stream.
type topicInfo struct {
	name       string
	starts     []int64 // the offset in each partition at which the relation's rows begin; nil for 0
	partitions int32
}

// foreignKeyPeriod is the range of Positions during which one table had a foreign key to another. to is zero if the key still exists.
type foreignKeyPeriod struct {
	from, to log.Position
	cascades bool // Deleting or updating a referenced row changes the referencing rows.
}

func (c *lineage) read(ctx context.Context) error {
	reader := catalog.ReadTopic(c.log, 0)
	for reader.Next(ctx) {
		changed := false
		for _, r := range reader.Records {
			changed = c.define(r) || changed
		}
		if changed {
			at, err := reader.Position()
			if err != nil {
				return err
			}
			c.updateForeignKeys(at)
		}
	}
	return reader.Err()
}

// define applies one record of the catalog to c, and reports whether foreign keys may have changed.
func (c *lineage) define(r *catalog.Record) bool {
	old, rel := c.relations[r.ID], r.Relation
	switch {
	case r.Dropped:
		delete(c.relations, r.ID)
	case rel == nil:
		return false
	default:
		c.relations[r.ID] = rel
		if r.Topic != nil {
			rel.Topic, _ = catalog.ParseTopicID(r.Topic.ID) // The log has validated the id.
		}
		// A relation that replaces a rewritten relation (Replaces) keeps the topic's original start offsets.
		isNew := old == nil && rel.Replaces == 0
		if rel.IsTableOrStream() && (c.topics[rel.Topic] == nil || isNew) {
			c.topics[rel.Topic] = &topicInfo{starts: rel.Starts, partitions: 1}
		}
		if o := c.topics[rel.Topic]; o != nil {
			o.name = rel.Name
			if r.Topic != nil {
				o.partitions = r.Topic.Partitions
			}
		}
	}
	return old != nil && len(old.ForeignKeys) > 0 || rel != nil && len(rel.ForeignKeys) > 0
}

// updateForeignKeys brings c.foreignKeys up to date with the definitions in force after the append at the Position at.
func (c *lineage) updateForeignKeys(at log.Position) {
	for _, k := range c.foreignKeys { // End all periods. The next loop reopens those of the keys that still exist.
		if k.to.IsZero() {
			k.to = at
		}
	}
	for _, child := range c.relations {
		for _, fk := range child.ForeignKeys {
			parent := c.relations[fk.Table]
			if parent == nil {
				continue
			}
			pair := [2]log.TopicID{child.Topic, parent.Topic}
			if c.foreignKeys[pair] == nil {
				c.foreignKeys[pair] = &foreignKeyPeriod{from: at}
			}
			k := c.foreignKeys[pair]
			k.to = log.Position{}
			k.cascades = k.cascades || changesChild(fk.OnDelete) || changesChild(fk.OnUpdate)
		}
	}
}

func changesChild(a catalog.Action) bool { return a != catalog.NoAction && a != catalog.Restrict }

// describeMissing describes the records of a relation's topic that the log has lost, or returns "" if it has lost none. The compaction of a table's
// topic does not count as a loss.
func (c *lineage) describeMissing(ctx context.Context, id log.TopicID, kind catalog.Kind) (string, error) {
	o := c.topics[id]
	topic, exists := c.log.TopicByID(id)
	if exists {
		o.partitions = topic.Partitions
	}
	for i := range o.partitions {
		p, first := log.Partition{Topic: id, Index: i}, int64(0)
		// The log of a shard has only some partitions of a sharded topic.
		if shared := c.log.Shared(); shared != nil && !shared.Holds(p) {
			continue
		}
		if int(i) < len(o.starts) {
			first = o.starts[i]
		}
		b, err := c.log.Bounds(p)
		// Compaction has removed records below the offset b.Clean.
		if err == nil && kind == catalog.Stream && b.Clean > max(b.Start, first) {
			return fmt.Sprintf("compacted records below offset %d of partition %d", b.Clean, i), nil
		}
		// The partition has never had a record of this relation.
		if err == nil && b.End <= first {
			continue
		}
		// Only a read shows whether the record at the offset first still exists. Records below the partition's start offset may still be
		// stored, and the start offset in an external Kafka cluster is learned by reading.
		_, err = c.log.Read(ctx, p, first, log.ReadLimit{MaxBytes: 1, IncludeDeleted: true})
		if errors.Is(err, log.ErrOffsetOutOfRange) || errors.Is(err, log.ErrUnknownPartition) {
			b, _ = c.log.Bounds(p) // zero for a dropped topic
			return fmt.Sprintf("records from offset %d to before %d of partition %d", first, b.Start, i), nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", nil
}

// DecidedByDropped finds the tables whose rows may be wrong because the stores have missed the records of dropped tables after a Position. A
// foreign key with a dropped table may have decided which records those tables accepted. The result maps the topic of each such table to the
// name of a dropped table.
func DecidedByDropped(ctx context.Context, l log.Log, after log.Position) (map[log.TopicID]string, error) {
	c, err := readLineage(ctx, l)
	if err != nil {
		return nil, err
	}
	// Only the appends after the given Position count, so each foreign key's period is cut to begin there at the earliest.
	for _, k := range c.foreignKeys {
		if k.from.Less(after) {
			k.from = after
		}
	}
	return c.findDependentOnDropped(ctx)
}

// findDependentOnDropped finds the tables whose rows depended, through a foreign key, on a dropped table whose records the log has lost. It
// maps the topic of each to the dropped table's name. Only records from Kafka producers count, because a replay checks their foreign keys
// again, whereas SQL writes the outcome of its checks into the log.
func (c *lineage) findDependentOnDropped(ctx context.Context) (map[log.TopicID]string, error) {
	lost := map[log.TopicID]string{}
	for pair, k := range c.foreignKeys {
		for side, id := range pair {
			other := pair[1-side]
			_, exists := c.log.TopicByID(id)
			_, otherExists := c.log.TopicByID(other)
			// The pair matters only if the topic id still exists, and the topic on the other side of the foreign key has been dropped.
			if !exists || otherExists || c.topics[id] == nil || c.topics[other] == nil {
				continue
			}
			if why, err := c.describeMissing(ctx, other, catalog.Table); err != nil {
				return nil, err
			} else if why == "" {
				continue
			}
			// The scan looks for a producer's append (e.Txn is 0) while the foreign key existed. The append counts if it writes the remaining
			// table, or if it has lost records, which may have changed the dropped parent and cascaded to the remaining table.
			produced, err := c.scan(ctx, k.from, k.to, func(e *log.Entry) bool {
				writes := slices.ContainsFunc(e.Batches, func(b log.PartitionBatch) bool { return b.Partition.Topic == id && !isTransactional(b) }) ||
					slices.ContainsFunc(e.Commits, func(r log.TxnRange) bool { return r.Partition.Topic == id })
				isChild := side == 0
				lacksRecords := e.Thinned || e.Purged
				mayHaveCascaded := isChild && k.cascades && lacksRecords
				return e.Txn == 0 && (writes || mayHaveCascaded)
			})
			if err != nil {
				return nil, err
			}
			if produced {
				// max makes the choice among several dropped tables independent of the map's order.
				lost[id] = max(lost[id], c.topics[other].name)
			}
		}
	}
	return lost, nil
}

// isTransactional reports whether a batch is part of a transaction. Only the append that commits it tells whether SQL or a producer wrote it.
func isTransactional(b log.PartitionBatch) bool {
	h, err := record.ParseHeader(b.Batch)
	return err == nil && h.Transactional()
}

// mayLackRecordsSince reports whether the log may have lost records of a topic that were appended after the time t.
func (c *lineage) mayLackRecordsSince(ctx context.Context, topic log.TopicID, t time.Time) (bool, error) {
	from, err := c.log.PositionAt(t)
	if err != nil {
		return true, err
	}
	// Lacking lists the topics whose records the append has lost. It is nil if the log does not know them.
	return c.scan(ctx, from, log.Position{}, func(e *log.Entry) bool { return e.Thinned && (e.Lacking == nil || slices.Contains(e.Lacking, topic)) })
}

// scan reports whether match returns true for any append in (from, to]. If to is zero, it scans to the log's end.
func (c *lineage) scan(ctx context.Context, from, to log.Position, match func(*log.Entry) bool) (bool, error) {
	if to.IsZero() {
		to = c.log.End()
	}
	for from.Less(to) {
		entries, err := c.log.ReadFrom(ctx, from, apply.ReadBytes)
		if err != nil {
			return false, err
		}
		for i := range entries {
			from = entries[i].Position
			if !to.Less(from) && match(&entries[i]) {
				return true, nil
			}
		}
	}
	return false, nil
}
