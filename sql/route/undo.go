package route

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file has the lookups for undoing committed changes: whether the earlier rows of a table are still kept, and which tables a
// transaction has written.

const restoreHint = "Restore the table from a backup: miracledb restore --table."

// Undoable fails unless the rows that a table had at the Position at can still be reconstructed from the snapshot v.
func (s *Reader) Undoable(ctx context.Context, v *version.Version, rel *catalog.Relation, at log.Position) error {
	if err := v.Tables.CheckPast(at); errs.Is(err, errs.NotFound) {
		e := errs.SQL(errs.SnapshotTooOld, "the past is not kept as far back as position %v", at).WithHint(restoreHint + " The server's --history says how much is kept.")
		if t, ok := log.TimeAfter(s.o.Log, s.o.Tables.UndoFloor()); ok {
			e.WithDetail("The earliest is %s.", t.In(s.session.Modes().Settings.Location()).Format("2006-01-02 15:04:05.999999Z07:00"))
		}
		return e
	} else if err != nil {
		return err
	}
	err := s.checkExistedAt(ctx, rel, at)
	// The message of checkExistedAt quotes miracledb.as_of, which is not the source of this Position, so it is replaced.
	if e, ok := err.(*errs.Error); ok {
		if e.State == codes.UndefinedTable {
			e.Message = "relation \"" + rel.Name + "\" did not exist then"
		}
		e.WithHint(restoreHint)
	}
	return err
}

// Transaction looks up the append at a Position, so that its changes can be undone. It returns the tables that the append wrote,
// descriptions of anything else that it wrote (others), and the Position just before it. The values of sequences are not among
// them, because no transaction takes those back.
func (s *Reader) Transaction(ctx context.Context, v *version.Version, at log.Position) (tables []*catalog.Relation, others []string, previous log.Position, _ error) {
	entries, err := s.o.Log.ReadFrom(ctx, positionBefore(at), 1)
	noAppendThere := err == nil && (len(entries) == 0 || entries[0].Position != at)
	if errs.Is(err, errs.NotFound) || noAppendThere {
		return nil, nil, at, errs.SQL(codes.InvalidParameterValue, "the log has no transaction at position %v", at)
	} else if err != nil {
		return nil, nil, at, err
	}
	e := &entries[0]
	keys, _ := s.o.Log.Topic(log.RequestsTopic)
	if e.Purged || e.Thinned && !(len(e.Lacking) == 1 && e.Lacking[0] == keys.ID) {
		return nil, nil, at, errs.SQL(errs.SnapshotTooOld, "the transaction at position %v wrote to a table that was dropped, or its records have been removed", at).WithHint(restoreHint)
	}
	seen := map[log.TopicID]bool{}
	// The function note records a written topic in the results, the first time that it sees the topic. It reports whether the topic still
	// exists.
	note := func(topic log.TopicID) bool {
		rel, ok := v.Catalog.ByTopic(topic)
		_, exists := s.o.Log.TopicByID(topic)
		switch {
		case seen[topic], topic == log.CatalogTopicID, ok && rel.TopicName == log.RequestsTopic:
		case ok && rel.Kind == catalog.Table:
			tables = append(tables, rel)
		case ok:
			others = append(others, "the records of \""+rel.Name+"\"")
		}
		seen[topic] = true
		return exists || topic == log.CatalogTopicID
	}
	allTopicsExist := true
	var definitions []*catalog.Record
	for _, b := range e.Batches {
		allTopicsExist = note(b.Partition.Topic) && allTopicsExist
		if b.Partition.Topic == log.CatalogTopicID {
			if definitions, err = catalog.DecodeBatches(definitions, b.Batch); err != nil {
				return nil, nil, at, err
			}
		}
	}
	if slices.ContainsFunc(definitions, func(r *catalog.Record) bool { return r.Count == nil }) {
		others = append(others, "definitions")
	}
	// e.Commits lists the Kafka transactions that the append commits, whose records take effect with it.
	for _, c := range e.Commits {
		allTopicsExist = note(c.Partition.Topic) && allTopicsExist
	}
	if !allTopicsExist {
		return nil, nil, at, errs.SQL(errs.SnapshotTooOld, "the transaction at position %v wrote to a table that was dropped", at).WithHint(restoreHint)
	}
	return tables, others, positionBefore(at), nil
}
