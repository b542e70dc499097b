package schemachange

import (
	"context"
	"slices"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views/catalog"
)

// A transaction with definitions holds its locks until it ends, however long its client is idle. A producer must not wait for that, so
// CreateTopic is the one definition that takes no lock. It shares ids and names with those transactions, and wins a name that both want.

// ids gives out the ids of new objects. An id whose transaction rolls back stays unused.
type ids struct {
	sync.Mutex
	next delta.RelationID
}

// take returns an unused id, no lower than least.
func (i *ids) take(least delta.RelationID) delta.RelationID {
	i.Lock()
	defer i.Unlock()
	i.next = max(i.next, least) + 1
	return i.next - 1
}

// lockNames keeps other definitions from being committed until unlock is called. No holder waits for a client.
func (d *Database) lockNames(ctx context.Context) (unlock func(), err error) {
	select {
	case d.naming <- struct{}{}:
		return func() { <-d.naming }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// GuardNames comes before the commit of a transaction. It makes the commit fail with 40001 when a topic that was created meanwhile has a name
// that the transaction has given to something else.
func (s *Changer) GuardNames() {
	if tx := s.session.Tx(); len(tx.Records()) > 0 && s.definingSince != nil {
		tx.ClaimNamesWith(s.claimNames)
	}
}

func (s *Changer) claimNames(ctx context.Context) (unlock func(), err error) {
	records := s.session.Tx().Records()
	if unlock, err = s.db.lockNames(ctx); err != nil {
		return nil, err
	}
	since, now := s.definingSince, s.db.o.Catalog.Current()
	if now == since {
		return unlock, nil
	}
	for _, raw := range now.Relations() {
		if _, old := since.ByID(raw.ID); old || raw.Kind != catalog.Raw || slices.ContainsFunc(records, func(r *catalog.Record) bool { return r.ID == raw.ID }) {
			continue
		}
		// Records that later ones undo count too: a replay applies each of them.
		if slices.ContainsFunc(records, func(r *catalog.Record) bool { return r.Relation != nil && collides(r.Relation, raw) }) {
			unlock()
			return nil, errs.SQL(codes.SerializationFailure, "topic %q was created concurrently", raw.TopicName).WithHint("Retry the transaction.")
		}
	}
	return unlock, nil
}

func collides(rel, raw *catalog.Relation) bool {
	sameName := rel.Database == raw.Database && rel.Schema == raw.Schema && rel.Name == raw.Name
	return sameName || rel.TopicName == raw.TopicName
}
