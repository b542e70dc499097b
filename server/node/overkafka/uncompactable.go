package overkafka

import (
	"context"
	"fmt"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/external"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// Compaction keeps only the last record of each Kafka key. That is enough to rebuild a table if each row has exactly one key and nothing
// depends on its earlier values. This file finds the reasons why it may not be enough. Some are marks: facts about a topic's records that
// the log stored while the records were still there.

// regrownMark marks a topic that has got more partitions, so that a key may be in two of them.
const regrownMark = "added-partitions"

// noteDefinition remembers what makes a table depend on all records of its topic. That lasts when the definition changes again.
func (k *overKafka) noteDefinition(before, after *catalog.Relation) {
	const constrained = "UNIQUE or FOREIGN KEY constraints have checked other records against them"
	switch {
	case after.Kind == catalog.Raw || after.Kind == catalog.Stream:
		k.lacks.needed.Store(after.Topic, "the topic had another relation before, whose keys were not examined")
	case after.Kind != catalog.Table:
	case after.Constrained():
		k.lacks.needed.Store(after.Topic, constrained)
	case !ingest.HasOneKeyPerRow(after):
		k.lacks.needed.Store(after.Topic, "equal values of its primary key have several spellings")
	case before != nil && before.Kind == catalog.Table && !ingest.SameKeys(before, after):
		k.lacks.needed.Store(after.Topic, "the form of its keys has changed")
	}
	for _, fk := range after.ForeignKeys {
		k.lacks.needed.Store(fk.Table, constrained) // the catalog lacks a parent of the same append
	}
	if why, ok := k.lacks.needed.Load(after.Replaces); ok {
		k.lacks.needed.Store(after.Topic, why)
	}
}

// uncompactable reports why the last record of each key may not give a table's rows; "": it does.
func (k *overKafka) uncompactable(ctx context.Context, rel *catalog.Relation) (string, error) {
	if view := readsEarlierRows(k.Catalog.Current(), rel); view != nil {
		return fmt.Sprintf("materialized view %q has joined events with its rows as they were then", view.Name), nil
	}
	for _, key := range []any{rel.Topic, rel.ID} {
		if why, ok := k.lacks.needed.Load(key); ok {
			return why.(string), nil
		}
	}
	t, _ := k.Log.TopicByID(rel.Topic)
	if renamed, err := k.keysRelabeled(rel, t); renamed || err != nil {
		return "a label of an enum in its primary key was renamed", err
	}
	marks, err := k.keyMarks(ctx, rel, t)
	switch {
	case err != nil:
		return "", err
	case marks.Has(ingest.KeysUnrelated) || marks.Has(ingest.KeysUnjudged):
		return "the keys of its records do not name their rows", nil
	case marks.Has(regrownMark):
		return "the number of its partitions has changed", nil
	case marks.Has(external.OvertakenMark):
		return "a Kafka transaction has taken effect after a record with the same key and a higher offset", nil
	case ingest.DeletesMayMiss(marks):
		return "producers delete rows, and may give a row several keys or partitions", nil
	case marks.Has(ingest.KeysRespelled):
		if both, err := k.external.Wrote(t); both || err != nil {
			return "SQL and producers give a row different keys or partitions", err
		}
	}
	hasKey := func(r row.Row) bool { return !r[rejectedKey].IsNull() }
	if replaced, err := k.rejects(rel, hasKey); replaced || err != nil || marks.Has(external.UnreadableMark) {
		return "a rejected record may have replaced one with the same key", err
	}
	return "", nil
}

// keysRelabeled reports whether a table has records from before the last rename of a label that its keys may have.
func (k *overKafka) keysRelabeled(rel *catalog.Relation, t log.Topic) (bool, error) {
	var types []row.Type
	for _, i := range rel.Key {
		types = append(types, rel.Columns[i].Type)
	}
	renamed := k.Catalog.Redefined(nil, nil, types)
	for i := int32(0); i < t.Partitions && !renamed.IsZero(); i++ {
		if end, err := k.Log.EndAt(log.Partition{Topic: t.ID, Index: i}, renamed); end > 0 || err != nil {
			return end > 0, err
		}
	}
	return false, nil
}

// keyMarks returns the marks of a table's topic. Where records came before their schemas, those that are left are examined now.
func (k *overKafka) keyMarks(ctx context.Context, rel *catalog.Relation, t log.Topic) (log.Marks, error) {
	marks := k.external.Marks(rel.Topic)
	if !marks.Has(ingest.KeysUnjudged) {
		return marks, nil
	}
	delete(marks, ingest.KeysUnjudged)
	codec, err := ingest.New(rel, nil, k.Schemas)
	for i := int32(0); i < t.Partitions && err == nil; i++ {
		p := log.Partition{Topic: t.ID, Index: i}
		var r *record.Reader
		if r, err = record.ReadCommitted(k.Log, p); err != nil {
			break
		}
		for r.Next(ctx) {
			codec.MarkKeys(marks, log.PartitionBatch{Partition: p, Batch: r.Batch().Bytes}, t.Partitions)
		}
		err = r.Err()
	}
	return marks, err
}

// readsEarlierRows returns a view over a relation, or over its views, whose rows depend on what the relation held in the past; nil: none.
func readsEarlierRows(snap *catalog.Snapshot, rel *catalog.Relation) *catalog.Relation {
	seen, todo := map[*catalog.Relation]bool{}, snap.Dependents(rel.ID)
	for _, view := range snap.Relations() {
		switch {
		case !rel.Internal() || !view.Staged(): // a second stage reads the table of partial results
		case view.AppendOnly && view.Expires():
			return view
		default:
			todo = append(todo, snap.Dependents(view.ID)...)
		}
	}
	for ; len(todo) > 0; todo = todo[1:] {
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
