package admin

import (
	"context"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file extends an erasure to the rows that its foreign keys delete. Each such row gets an erasure of its own in the same transaction,
// so a purge and a restore treat it like any other erased key.

// referencingTable is the kind of an unreached table whose records may refer to the erased key.
const referencingTable = "referencing table"

// eraseCascaded erases the rows that ON DELETE CASCADE has deleted with the key of e, and notes with e all that stays of them. before is the
// number of the transaction's changes before the erasure.
func (p *Procedures) eraseCascaded(ctx context.Context, rel *catalog.Relation, e *catalog.Erasure, before int) error {
	parents := []*catalog.Relation{rel}
	for i := 0; i < len(parents); i++ {
		for child, fk := range rows.Referring(p.s.Catalog(), parents[i]) {
			if child.Temporary() {
				continue
			}
			if fk.OnDelete == catalog.Cascade {
				if err := p.eraseDeleted(ctx, child, e, before); err != nil {
					return err
				}
				if !slices.ContainsFunc(parents, func(r *catalog.Relation) bool { return r.ID == child.ID }) {
					parents = append(parents, child)
				}
			}
			hasOthers, err := p.hasSupersededRecords(ctx, child)
			if err != nil {
				return err
			}
			// An action that a produced record causes changes a row without a new record.
			if hasOthers || setsColumns(fk.OnDelete) || setsColumns(fk.OnUpdate) || fk.OnUpdate == catalog.Cascade {
				e.NoteUnreached(referencingTable, child.Schema+"."+child.Name)
			}
		}
	}
	return nil
}

// refuseTriggers fails if a DELETE from a relation could fire a trigger, also through its foreign keys. An erasure runs none, because a
// trigger may copy the row, and it must not pass one in silence.
func (p *Procedures) refuseTriggers(function string, rel *catalog.Relation) error {
	deleted := []*catalog.Relation{rel}
	for i := 0; i < len(deleted); i++ {
		if err := refuseTrigger(function, deleted[i], catalog.OnDelete); err != nil {
			return err
		}
		for child, fk := range rows.Referring(p.s.Catalog(), deleted[i]) {
			if setsColumns(fk.OnDelete) {
				if err := refuseTrigger(function, child, catalog.OnUpdate); err != nil {
					return err
				}
			} else if fk.OnDelete == catalog.Cascade && !slices.ContainsFunc(deleted, func(r *catalog.Relation) bool { return r.ID == child.ID }) {
				deleted = append(deleted, child)
			}
		}
	}
	return nil
}

// refuseTrigger fails if one of some events would fire a trigger of a relation, for a function that runs none.
func refuseTrigger(function string, on *catalog.Relation, events catalog.Event) error {
	t := on.FiringTrigger(events, false)
	if t == nil {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "%s cannot run trigger %q on %q", function, t.Name, on.Name).
		WithHint("The owner can disable the trigger meanwhile, with ALTER TABLE ... DISABLE TRIGGER.")
}

func setsColumns(a catalog.Action) bool { return a == catalog.SetNull || a == catalog.SetDefault }

// erasedKeys returns the digests of the keys that the transaction has erased.
func (p *Procedures) erasedKeys() map[log.KeyDigest]bool {
	erased := map[log.KeyDigest]bool{}
	for _, e := range p.s.Begin().Erasures() {
		erased[e.Digest] = true
	}
	return erased
}

// eraseDeleted erases the rows of a table that the transaction has deleted after its first changes, of which there are before. The erasure
// cause gets their unreached copies.
func (p *Procedures) eraseDeleted(ctx context.Context, rel *catalog.Relation, cause *catalog.Erasure, before int) error {
	if rel.ErasableKey() == nil {
		return nil
	}
	var erasures []*catalog.Erasure
	tx, erased := p.s.Begin(), p.erasedKeys()
	room := log.MaxErasures - len(p.o.Catalog.Erasures()) - len(erased)
	err := tx.Since(before, func(changes []txn.Change) error {
		for _, c := range changes {
			if c.Relation.ID != rel.ID || c.New != nil || c.Old == nil {
				continue
			}
			e := p.newErasure(rel, c.Old)
			if last, _ := tx.Own(rel.ID, c.Key); erased[e.Digest] || last != nil { // A trigger may have inserted the key again.
				continue
			}
			if len(erasures) >= room {
				return errs.SQL(codes.ProgramLimitExceeded, "with the rows of %q, the database would record more than %d erasures", rel.Name, log.MaxErasures)
			}
			e.Rows, erased[e.Digest] = 1, true
			erasures = append(erasures, e)
		}
		return nil
	})
	if err != nil || len(erasures) == 0 {
		return err
	}
	if err := p.s.Lock(ctx, rel, txn.Exclusive); err != nil {
		return err
	}
	w, err := p.s.Table(rel)
	if err != nil {
		return err
	}
	if _, err := p.findCopies(ctx, w, erasures); err != nil {
		return err
	}
	if err := p.record(ctx, w.Relation, erasures, false); err != nil {
		return err
	}
	for _, e := range erasures {
		for _, c := range e.Unreached {
			cause.NoteUnreached(c.Kind, c.Name)
		}
	}
	return nil
}

// hasSupersededRecords reports whether the topic of a table may have a record that is neither a present row nor erased. Such a record may
// refer to an erased key, and no cascade finds it.
func (p *Procedures) hasSupersededRecords(ctx context.Context, rel *catalog.Relation) (bool, error) {
	tx, erased := p.s.Begin(), p.erasedKeys()
	err := tx.Each(rel.ID, func(c txn.Change) error {
		if c.Old != nil && (rel.ErasableKey() == nil || !erased[rows.Digest(rel, c.Old)]) {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) || tx.Truncated(rel.ID) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	held, err := p.reader.Durable(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = held.Release() }() // The version is only read.
	if err := held.Value.Tables.Await(ctx, rel.ID); err != nil {
		return false, err
	}
	// Each row has at least one record, and each erased row had a record and a tombstone. So there are no others if the numbers agree.
	explained, err := held.Value.Tables.Count(rel.ID)
	if err != nil {
		return false, err
	}
	for _, e := range p.o.Catalog.Erasures() {
		if e.Topic == rel.Topic && !held.Value.At.Less(e.At) {
			explained += 2 * e.Rows
		}
	}
	topic, _ := p.o.Log.TopicByID(rel.Topic)
	for i := range topic.Partitions {
		bounds, err := p.o.Log.Bounds(log.Partition{Topic: rel.Topic, Index: i})
		if err != nil {
			return false, err
		}
		explained -= bounds.End
	}
	return explained != 0, nil
}
