package session

import (
	"context"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// catchUpWithin is how long a read waits for a Kafka cluster that does not answer.
const catchUpWithin = 10 * time.Second

// catchUp makes a statement wait for records that an external Kafka cluster has acknowledged, but that this node has not read yet. It does
// nothing if the node has its own log.
func (s *Session) catchUp(ctx context.Context, p *prepared) error {
	if s.db.o.Log.Shared() == nil || !p.plan.TakesSnapshot() {
		return nil
	}
	defines := p.plan.ChangesCatalog() && p.plan.Input() == nil
	if !defines && !s.db.o.Standby && s.readsLatest(p) { // A follower's confirmation covers all topics.
		reads := p.footprint()
		if s.fixesSnapshot(p) {
			reads = &footprint{isOpen: true}
		}
		if err := s.catchUpWithInputs(ctx, reads); err != nil {
			return err
		}
	}
	return s.catchUpWithTargets(ctx, p.plan, defines)
}

// catchUpWithInputs waits for the topics from which the relations that a statement reads are computed.
func (s *Session) catchUpWithInputs(ctx context.Context, f *footprint) error {
	var topics []log.TopicID
	if !f.isOpen {
		if topics = topicsUnder(s.snapshot(), f.relations); len(topics) == 0 {
			return nil
		}
	}
	asking, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	shared := s.db.o.Log.Shared()
	err := shared.CatchUp(asking, topics...)
	if err != nil && asking.Err() == nil {
		err = shared.CatchUp(asking) // This skips a topic that cannot be read, such as a deleted one, whose relation keeps the rows that it has.
	}
	if err != nil && ctx.Err() == nil {
		return errs.SQL(codes.CannotConnectNow, "cannot confirm that this node has the latest records: the Kafka cluster does not answer, or is far ahead").
			WithDetail("%v", err).WithHint("Check /v1/health, or accept older data with SET miracledb.read = session.")
	}
	return err
}

// topicsUnder returns the topics whose records can change the rows of some relations.
func topicsUnder(snap *catalog.Snapshot, relations []*catalog.Relation) (topics []log.TopicID) {
	var reached []*catalog.Relation
	reach := func(rel *catalog.Relation, ok bool) {
		if ok && !slices.Contains(reached, rel) {
			reached = append(reached, rel)
		}
	}
	for _, rel := range relations {
		reach(rel, true)
	}
	for i := 0; i < len(reached); i++ {
		rel := reached[i]
		if !rel.Topic.IsZero() {
			topics = append(topics, rel.Topic)
		}
		reach(snap.ByID(rel.Of))
		for _, id := range rel.DependsOn {
			reach(snap.ByID(id))
		}
		for _, fk := range rel.ForeignKeys { // A record of the referenced table may cascade.
			reach(snap.ByID(fk.Table))
		}
	}
	return topics
}

// catchUpWithTargets waits for the topics of the tables that a statement changes, and of the tables that foreign keys connect with those.
func (s *Session) catchUpWithTargets(ctx context.Context, p plan.Statement, defines bool) error {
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
