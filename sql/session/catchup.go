package session

import (
	"context"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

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
		if err := s.db.catchUpWithInputs(ctx, s.snapshot(), reads); err != nil {
			return err
		}
	}
	return s.catchUpWithTargets(ctx, p.plan, defines)
}

// catchUpWithInputs waits for the topics from which the relations that a statement reads are computed.
func (d *Database) catchUpWithInputs(ctx context.Context, snap *catalog.Snapshot, f *footprint) error {
	var topics []log.TopicID
	if !f.isOpen {
		if topics = topicsUnder(snap, f.relations); len(topics) == 0 {
			return nil
		}
	}
	return log.AwaitProduced(ctx, d.o.Log, topics...)
}

// CatchUp implements schemachange.Transaction.
func (s ddlAdapter) CatchUp(ctx context.Context, relations ...delta.RelationID) error {
	var topics []log.TopicID
	for _, id := range relations {
		if rel, ok := s.db.o.Catalog.Current().ByID(id); ok && !rel.Topic.IsZero() {
			topics = append(topics, rel.Topic)
		}
	}
	if len(topics) > 0 && !s.starting {
		_ = s.db.o.Sequencer.CatchUp(ctx, topics...) // DDL must also work on a relation whose topic cannot be read.
	}
	return ctx.Err()
}

// followAcknowledged makes a statement's definitions follow, in the log, the records that were acknowledged before it. So those are read by
// the earlier definitions, and lie before a grant. A privilege on more than a relation concerns every topic.
func (s *Session) followAcknowledged(ctx context.Context, p plan.Statement, defined []*catalog.Record) error {
	if s.db.o.Log.Shared() == nil || s.starting {
		return nil
	}
	var changed []delta.RelationID
	mayGrantAll := s.changer.Roles() != nil && strings.HasPrefix(p.Tag(), "GRANT")
	for _, r := range defined {
		mayGrantAll = mayGrantAll || r.Version > 1 && !r.Dropped && (r.Namespace != nil || r.Database != nil)
		if r.Relation != nil && !r.Dropped {
			changed = append(changed, r.ID)
		}
	}
	if mayGrantAll {
		return log.AwaitProduced(ctx, s.db.o.Log)
	}
	return ddlAdapter{routeAdapter{s}}.CatchUp(ctx, changed...)
}

// awaitInputs makes a subscription that begins afterwards see every write that was acknowledged before the call. f is nil if its role has
// not asked for that.
func (d *Database) awaitInputs(ctx context.Context, f *footprint) error {
	if f == nil {
		return nil
	}
	if d.o.Log.Shared() != nil && !d.o.Standby {
		if err := d.catchUpWithInputs(ctx, d.o.Catalog.Current(), f); err != nil {
			return err
		}
	}
	return d.awaitExchanged(ctx, f.relations...)
}

// latestInputs returns the argument of awaitInputs for a query.
func (s *Session) latestInputs(p *prepared) *footprint {
	if !s.readsLatest(p) {
		return nil
	}
	return p.footprint()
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
