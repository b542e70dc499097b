package session

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// catchUp makes a statement wait for records that an external Kafka cluster has acknowledged, but that this node has not read yet. It does
// nothing if the node has its own log.
//
// With miracledb.read = latest it waits for the records of all topics, unless the statement is DDL without a query. Otherwise it waits only for
// the topics of the tables that the statement changes, and of the tables that foreign keys connect with those.
func (s *Session) catchUp(ctx context.Context, p plan.Statement) error {
	if s.db.o.Log.Shared() == nil || !p.TakesSnapshot() {
		return nil
	}
	defines := p.ChangesCatalog() && p.Input() == nil
	if !defines && s.parsedSettings().Latest {
		return s.db.o.Sequencer.CatchUp(ctx)
	}
	var topics []log.TopicID
	// add lists the topic of a relation, and reports whether it has added one. DML waits only for tables, and DDL for any relation with a topic.
	add := func(rel *catalog.Relation) bool {
		if rel == nil || rel.Topic.IsZero() || slices.Contains(topics, rel.Topic) {
			return false
		}
		wanted := rel.Kind == catalog.Table || defines
		if wanted {
			topics = append(topics, rel.Topic)
		}
		return wanted
	}
	snap, changed := s.snapshot(), plan.Targets(p)
	for i := 0; i < len(changed); i++ { // ON DELETE and ON UPDATE actions may reach further tables
		if add(changed[i]) {
			changed = append(changed, snap.Referring(changed[i].ID)...)
		}
	}
	// The checks of foreign keys read the referenced tables.
	for _, rel := range changed {
		if rel == nil {
			continue
		}
		for _, fk := range rel.ForeignKeys {
			parent, _ := snap.ByID(fk.Table)
			add(parent)
		}
	}
	if len(topics) == 0 {
		return nil
	}
	err := s.db.o.Sequencer.CatchUp(ctx, topics...)
	if defines && ctx.Err() == nil {
		return nil // DDL must also work on a relation whose topic cannot be read.
	}
	return err
}

// LargestBatch returns the size in bytes of the largest record batch that a table's topic accepts in an external Kafka cluster. It returns zero
// if the node has its own log, where only that log's general limit applies.
func (r *Replica) LargestBatch(table *catalog.Relation) int {
	if shared := r.s.db.o.Log.Shared(); shared != nil {
		return shared.LargestBatch(table.Topic)
	}
	return 0
}
