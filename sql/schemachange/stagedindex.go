package schemachange

import (
	"context"
	"errors"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// StagedIndex has the entries of a table's index before its definition commits, so that no other commit waits while they are written.
// server/runner implements it.
type StagedIndex interface {
	// CatchUp brings the entries to the table's newest rows, and returns the number of rows that were new or changed. It passes each of
	// those to check, whose error it returns.
	CatchUp(ctx context.Context, check func(r row.Row, isDuplicate bool) error) (changed int64, err error)
	// Release is called once the definition has been applied, or its transaction has ended without committing it.
	Release()
}

// StagedIndexes are those of one transaction, by their ids.
type StagedIndexes map[delta.RelationID]StagedIndex

// Release releases all.
func (list StagedIndexes) Release() {
	for _, x := range list {
		x.Release()
	}
}

// An index has caught up once a round finds few changed rows. Writers that are faster than it would keep that from happening.
const (
	fewChangedRows = 1000
	catchUpRounds  = 8
)

const rowsPerDiskCheck = 1024

var errNoRoom = errs.SQL(codes.DiskFull, "the disk is full: it has no room for the entries of the index")

// stage begins the entries of a new index. It returns nil if they cannot be made from the committed rows and definitions.
func (s *Changer) stage(rel *catalog.Relation, x *catalog.Index) StagedIndex {
	_, exists := s.db.o.Catalog.Current().ByID(rel.ID)
	hasEntries := x.Stored() || x.Inverted
	if !exists || rel.Kind != catalog.Table || !hasEntries {
		return nil
	}
	if s.db.o.StageIndex == nil {
		return nil
	}
	tx := s.session.Tx()
	if tx.Truncated(rel.ID) || len(tx.Erasures()) > 0 {
		return nil
	}
	// An indexed expression may use a routine or a type that is not committed yet.
	definesRoutineOrType := func(r *catalog.Record) bool { return r.Routine != nil || r.Type != nil }
	if len(rel.Exprs) > 0 && slices.ContainsFunc(tx.Records(), definesRoutineOrType) {
		return nil
	}
	if s.staged == nil {
		s.staged = StagedIndexes{}
	}
	s.staged[x.ID] = s.db.o.StageIndex(rel, x)
	return s.staged[x.ID]
}

func catchUp(ctx context.Context, staged StagedIndex, check func(row.Row, bool) error) error {
	for range catchUpRounds {
		if changed, err := staged.CatchUp(ctx, check); err != nil || changed <= fewChangedRows {
			return err
		}
	}
	return nil
}

// buildIndex checks the rows of a table or a stream against a new index, and takes the locks under which that result holds. With
// CONCURRENTLY, writers go on until the entries have nearly caught up.
func (d *definer) buildIndex(st *plan.CreateIndex, rel *catalog.Relation, x *catalog.Index, computed bool) error {
	s, ctx := d.s, d.ctx
	var staged StagedIndex
	if !s.session.Tx().Changed(rel.ID) {
		staged = s.stage(rel, x)
	}
	check := s.db.checkerOf(rel, x, computed)
	if staged != nil {
		// An acknowledged write may have corrected the rows that would fail.
		if err := s.db.o.Sequencer.AwaitRelation(ctx, rel.ID); err != nil {
			return err
		}
		if err := s.db.o.Sequencer.AwaitAcknowledged(ctx, rel); err != nil {
			return err
		}
		if err := catchUp(ctx, staged, check); err != nil {
			return err
		}
	}
	if err := d.excludeWriters(st); err != nil || !computed && !x.Unique {
		return err
	}
	if err := d.freeze(rel.ID); err != nil {
		return err
	}
	if staged != nil {
		if err := s.db.o.Sequencer.AwaitAcknowledged(ctx, rel); err != nil {
			return err
		}
		_, err := staged.CatchUp(ctx, check)
		return err
	}
	if computed {
		if err := s.checkComputed(ctx, rel); err != nil {
			return err
		}
	}
	if x.Unique {
		return s.checkUnique(ctx, rel, x)
	}
	return nil
}

// excludeWriters takes the lock that CREATE INDEX CONCURRENTLY has put off.
func (d *definer) excludeWriters(st *plan.CreateIndex) error {
	if !st.Concurrently {
		return nil
	}
	if err := d.awaitWriters(st.Table); err != nil {
		return err
	}
	return d.lockTable(st.Table, txn.Share)
}

// checkerOf returns the check of StagedIndex.CatchUp. computed says that the index has expressions.
func (d *Database) checkerOf(rel *catalog.Relation, x *catalog.Index, computed bool) func(row.Row, bool) error {
	checked := 0
	return func(r row.Row, isDuplicate bool) error {
		// On a full disk the writes of all tables would wait for the entries.
		if checked%rowsPerDiskCheck == 0 && d.o.Room() < 0 {
			return errNoRoom
		}
		checked++
		if computed {
			if err := write.TryIndexes(rel, plan.ProgramOf(rel), r); err != nil {
				return err
			}
		}
		if isDuplicate {
			return duplicates(rel, x.Name, x.Columns, r)
		}
		return nil
	}
}

// Staged is what a transaction has computed for the stores before its commit.
type Staged struct {
	Indexes StagedIndexes
	streams restatedStreams
}

// Release is called once the definitions have been applied, or will not be.
func (s Staged) Release() {
	s.Indexes.Release()
	for _, w := range s.streams {
		w.Release()
	}
}

// Stage precedes a commit, and hands what the transaction has computed over to the caller.
func (s *Changer) Stage(ctx context.Context, defined []*catalog.Record) (staged Staged, err error) {
	if err := s.stageIndexes(ctx, defined); err != nil {
		return staged, err
	}
	if err := s.offerRestated(); err != nil {
		return staged, err
	}
	staged = Staged{s.staged, s.restated}
	s.staged, s.restated = nil, nil
	return staged, nil
}

// stageIndexes stages the new indexes that their statements have not, such as those of constraints.
// An index that fails here is filled when its definition is applied, so the only errors are the end of ctx and a full disk.
func (s *Changer) stageIndexes(ctx context.Context, defined []*catalog.Record) error {
	known := map[delta.RelationID]bool{}
	for _, r := range defined {
		committed, ok := s.db.o.Catalog.Current().ByID(r.ID)
		if !ok || r.Relation == nil {
			continue
		}
		for x := range committed.IndexesWithEntries() {
			known[x.ID] = true
		}
		for x := range r.Relation.IndexesWithEntries() {
			if known[x.ID] {
				continue
			}
			known[x.ID] = true
			staged := s.staged[x.ID]
			if staged == nil {
				staged = s.stage(r.Relation, x)
			}
			if staged == nil {
				continue
			}
			if err := catchUp(ctx, staged, s.db.checkerOf(r.Relation, x, false)); err != nil && (ctx.Err() != nil || errors.Is(err, errNoRoom)) {
				return err
			}
		}
	}
	return nil
}
