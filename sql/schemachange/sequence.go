package schemachange

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// restarted returns a copy of a sequence that begins at first. It gets a new random counter id, so the values so far no longer count.
func restarted(rel *catalog.Relation, first int64) *catalog.Relation {
	next, info := clone(rel), *rel.Sequence
	info.Counter, info.First = rand.Uint64()>>11+1, first // 53 bits: every JSON reader keeps them
	next.Sequence = &info
	return next
}

func (s *Changer) createSequence(ctx context.Context, st *plan.CreateSequence) error {
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	if _, exists := s.snapshot().Lookup(st.Relation.Schema, st.Relation.Name); exists && st.IfNotExists {
		s.notice(codes.DuplicateRelation, "relation %q already exists, skipping", st.Relation.Name)
		return nil
	}
	id, err := d.addSequence(st.Relation)
	if err != nil || st.Owner == nil {
		return err
	}
	return d.own(id, st.Owner)
}

func (d *definer) addSequence(rel *catalog.Relation) (delta.RelationID, error) {
	snap := d.s.snapshot()
	if _, exists := snap.Lookup(rel.Schema, rel.Name); exists {
		return 0, errs.SQL(codes.DuplicateRelation, "relation %q already exists", rel.Name)
	}
	if _, ok := snap.Namespace(rel.Schema); !ok {
		return 0, errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", rel.Schema)
	}
	next := restarted(rel, rel.Sequence.First)
	next.ID = d.id()
	return next.ID, d.add(&catalog.Record{ID: next.ID, Relation: next})
}

// addSequences makes the sequences of new serial and identity columns of rel, which is not defined yet.
func (d *definer) addSequences(rel *catalog.Relation, list []plan.NewSequence) error {
	if len(list) > 0 {
		rel.Columns = slices.Clone(rel.Columns)
	}
	for _, n := range list {
		id, err := d.addSequence(n.Relation)
		if err != nil {
			return err
		}
		col := &rel.Columns[n.Column]
		col.Default, col.Const, col.Owns = catalog.NextValue(id), nil, append([]delta.RelationID{id}, col.Owns...)
	}
	return nil
}

// own makes a column the only owner of a sequence.
func (d *definer) own(id delta.RelationID, owner *plan.ColumnOf) error {
	if err := d.disown(id, false); err != nil || owner.Table == nil {
		return err
	}
	table, ok := d.s.snapshot().ByID(owner.Table.ID)
	if !ok {
		return errs.SQL(codes.UndefinedTable, "relation %q does not exist", owner.Table.Name)
	}
	next := clone(table)
	next.Columns = slices.Clone(table.Columns)
	col := &next.Columns[owner.Column]
	col.Owns = append(slices.Clone(col.Owns), id)
	return d.add(&catalog.Record{ID: table.ID, Relation: next, Topic: d.s.topicOf(table)})
}

// disown detaches a sequence from the column that owns it. If unused is set, it also removes the column defaults that use the sequence.
func (d *definer) disown(id delta.RelationID, unused bool) error {
	snap := d.s.snapshot()
	tables := []*catalog.Relation{}
	if unused {
		tables = snap.Users(id)
	}
	if owner, _, ok := snap.OwnerOf(id); ok && !slices.Contains(tables, owner) {
		tables = append(tables, owner)
	}
	for _, table := range tables {
		next := clone(table)
		next.Columns = slices.Clone(table.Columns)
		for i := range next.Columns {
			col := &next.Columns[i]
			if unused && slices.Contains(col.Uses(), id) {
				col.Default, col.Const, col.Identity = "", nil, ""
			}
			if at := slices.Index(col.Owns, id); at >= 0 {
				col.Owns = slices.Delete(slices.Clone(col.Owns), at, at+1)
			}
		}
		if err := d.add(&catalog.Record{ID: table.ID, Relation: next, Topic: d.s.topicOf(table)}); err != nil {
			return err
		}
	}
	return nil
}

// dropOwned drops the sequences that go with a relation's columns.
func (d *definer) dropOwned(ctx context.Context, rel *catalog.Relation) error {
	for i := range rel.Columns {
		for _, id := range rel.Columns[i].Owns {
			if s, ok := d.s.snapshot().ByID(id); ok {
				if err := d.dropRelation(ctx, s); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (s *Changer) alterSequence(ctx context.Context, st *plan.AlterSequence) error {
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	if err := d.alterSequence(ctx, st); err != nil || st.Owner == nil {
		return err
	}
	return d.own(st.Old.ID, st.Owner)
}

func (d *definer) alterSequence(ctx context.Context, st *plan.AlterSequence) error {
	if err := d.lockTable(st.Old, txn.ShareRowExclusive); err != nil {
		return err
	}
	next := clone(st.New)
	if st.Restart {
		next = restarted(next, next.Sequence.First)
	} else {
		last, err := d.s.db.o.LastValue(ctx, st.Old)
		if err != nil {
			return err
		}
		switch {
		case last < next.Sequence.Min:
			return errs.SQL(codes.InvalidParameterValue, "RESTART value (%d) cannot be less than MINVALUE (%d)", last, next.Sequence.Min)
		case last > next.Sequence.Max:
			return errs.SQL(codes.InvalidParameterValue, "RESTART value (%d) cannot be greater than MAXVALUE (%d)", last, next.Sequence.Max)
		}
	}
	return d.add(&catalog.Record{ID: next.ID, Relation: next})
}

// RestartSequences executes the RESTART IDENTITY of a TRUNCATE.
func (s *Changer) RestartSequences(ctx context.Context, st *plan.Truncate) error {
	list := st.Restart
	if len(list) == 0 {
		return nil
	}
	d, err := s.define(ctx, st)
	if err != nil {
		return err
	}
	for _, rel := range list {
		if !s.who().Owns(&rel.Access) {
			return denied("must be owner of sequence %s", rel.Name)
		}
		if !rel.Temporary() {
			if err := d.lockTable(rel, txn.ShareRowExclusive); err != nil {
				return err
			}
		}
		if err := d.add(&catalog.Record{ID: rel.ID, Relation: restarted(rel, rel.Sequence.Start)}); err != nil {
			return err
		}
	}
	return nil
}

// alterSequences does what ALTER TABLE says about the sequences of its columns; next is the table as it is to be.
func (d *definer) alterSequences(ctx context.Context, st *plan.Alter, next *catalog.Relation) error {
	for _, a := range st.AlteredSequences {
		if err := d.alterSequence(ctx, a); err != nil {
			return err
		}
	}
	if err := d.addSequences(next, st.Sequences); err != nil {
		return err
	}
	if len(st.Sequences) == 0 || next.Temporary() {
		return nil
	}
	// A superuser may alter the table of another role, which must be able to use the new sequences.
	return d.giveSequences(next, next.OwnerID())
}

// dropUnowned drops the sequences that ALTER TABLE took from their columns.
func (d *definer) dropUnowned(ctx context.Context, st *plan.Alter) error {
	for _, id := range st.Unowned {
		if rel, ok := d.s.snapshot().ByID(id); ok {
			if err := d.dropRelation(ctx, rel); err != nil {
				return err
			}
		}
	}
	return nil
}
