package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Changer executes the definitions of one session, and holds those that its transaction has not committed.
type Changer struct {
	db      *Database
	session Session
	pending
	// planned is the catalog that the running statement was planned against, or nil.
	planned *catalog.Snapshot
	// rewriting is the id of the table into which ALTER TABLE is copying rows, or 0.
	rewriting delta.RelationID
	// quiet suppresses notices.
	quiet bool
	// topicOrigins is the last result of readTopicOrigins.
	topicOrigins map[string]bool
}

// pending is what a transaction has defined.
type pending struct {
	// overlay is the catalog with the transaction's own definitions, or nil if it has none.
	overlay *catalog.Snapshot
	// definingSince is the committed catalog as it was when the transaction got the catalog lock, or nil before.
	definingSince *catalog.Snapshot
	// defining is what the transaction makes of the roles, or nil if it leaves them alone.
	defining  *roleChanges
	roleMarks []roleMark
	staged    StagedIndexes
	restated  restatedStreams
	// conversions has the runs of restatements under the stream's lock, in their order.
	conversions []*conversion
	// reliedOn has the arguments of RelyOn.
	reliedOn []delta.RelationID
	// wasTruncated says of each rewritten table whether TRUNCATE had emptied it. The transaction forgets that as it begins to commit.
	wasTruncated map[delta.RelationID]bool
	// requeried has the committed ids of the materialized views that have got a new query, for CheckHistories.
	requeried []delta.RelationID
	// heldRows has a function for each relation whose rows the transaction keeps from expiring, which lets them expire again.
	heldRows map[delta.RelationID]func()
	// debts has the members of publications that the transaction has dropped.
	debts map[delta.RelationID]debt
	// repaired has the relations whose rows a repair computes again. If a topic cannot take their events back, the commit checks that they
	// only gain rows (checkOnlyGains).
	repaired []delta.RelationID
	// migrates is set once a statement or an erasure has redefined a published relation. Upgrades leave the sent records alone.
	migrates bool
}

// Changer returns the Changer of a new session.
func (d *Database) Changer(s Session) *Changer { return &Changer{db: d, session: s} }

// Execute runs a definition. CREATE TABLE and its kin go through CreateRelation, because the caller may have rows to add.
func (s *Changer) Execute(ctx context.Context, st plan.Statement) error {
	_, replaces := st.(*plan.DefineRoutine)
	return s.followed(ctx, replaces, func() error { return s.execute(ctx, st) })
}

func (s *Changer) execute(ctx context.Context, st plan.Statement) error {
	switch st := st.(type) {
	case *plan.CreateIndex:
		return s.createIndex(ctx, st)
	case *plan.Drop:
		return s.drop(ctx, st)
	case *plan.Alter:
		return s.alter(ctx, st)
	case *plan.DefineRoutine:
		return s.defineRoutine(ctx, st)
	case *plan.SetTriggers:
		return s.setTriggers(ctx, st)
	case *plan.CreateType:
		return s.createType(ctx, st)
	case *plan.AlterType:
		return s.alterType(ctx, st)
	case *plan.CreateSequence:
		return s.createSequence(ctx, st)
	case *plan.AlterSequence:
		return s.alterSequence(ctx, st)
	case *plan.DefinePublication:
		return s.definePublication(ctx, st)
	case *plan.DropPublication:
		return s.dropPublications(ctx, st)
	case *plan.CreateSchema:
		return s.createSchema(ctx, st)
	case *plan.RenameSchema:
		return s.renameSchema(ctx, st)
	case *plan.Comment:
		return s.comment(ctx, st)
	case *plan.SetPolicy:
		return s.setPolicy(ctx, st)
	case *plan.CreateRole:
		return s.createRole(ctx, st)
	case *plan.AlterRole:
		return s.alterRole(ctx, st)
	case *plan.DropRole:
		return s.dropRoles(ctx, st)
	case *plan.GrantRole:
		return s.grantRole(ctx, st)
	case *plan.Grant:
		return s.grant(ctx, st)
	case *plan.SetOwner:
		return s.setOwner(ctx, st)
	case *plan.ReassignOwned:
		return s.reassign(ctx, st)
	case *plan.DropOwned:
		return s.dropOwned(ctx, st)
	case *plan.Extensions:
		return s.extensions(ctx, st)
	case *plan.Database:
		return s.databases(ctx, st)
	}
	return errs.New(errs.Internal, "%s is not a definition", st.Tag())
}

// Catalog returns the catalog with the transaction's own definitions, or nil if it has none.
func (s *Changer) Catalog() *catalog.Snapshot { return s.overlay }

// Roles returns the roles as the transaction has changed them, or nil if it has not.
func (s *Changer) Roles() *auth.Roles {
	if s.defining == nil {
		return nil
	}
	return s.defining.roles
}

// Savepoint follows the transaction's savepoint of that name.
func (s *Changer) Savepoint(name string) {
	s.roleMarks = append(s.roleMarks, roleMark{name, s.defining})
}

// Release forgets a savepoint and all later ones.
func (s *Changer) Release(name string) {
	if i := s.markedRoles(name); i >= 0 {
		s.roleMarks = s.roleMarks[:i]
	}
}

// RollbackTo undoes the definitions since a savepoint, after the transaction has rolled back to it.
func (s *Changer) RollbackTo(name string) error {
	if i := s.markedRoles(name); i >= 0 {
		s.defining, s.roleMarks = s.roleMarks[i].then, s.roleMarks[:i+1]
	}
	return s.Rewind()
}

// Rewind undoes the definitions that the transaction has lost by a rollback of one statement.
func (s *Changer) Rewind() error {
	s.conversions = slices.DeleteFunc(s.conversions, func(c *conversion) bool { return c.earlier >= len(s.records()) })
	return s.rebuildOverlay()
}

// EndTransaction forgets what the transaction has defined.
func (s *Changer) EndTransaction() {
	Staged{s.staged, s.restated}.Release()
	for _, release := range s.heldRows {
		release()
	}
	s.pending = pending{}
}

// Refresh adds what other transactions have committed meanwhile to the transaction's catalog.
func (s *Changer) Refresh() error {
	if s.overlay == nil || s.overlay.Position() == s.db.o.Catalog.Current().Position() {
		return nil
	}
	return s.rebuildOverlay()
}

// rebuildOverlay builds the transaction's catalog from the definitions that are left.
func (s *Changer) rebuildOverlay() error {
	s.overlay = nil
	for _, r := range s.session.Tx().Records() {
		next, err := s.snapshot().With(r)
		if err != nil {
			return err
		}
		s.overlay = next
	}
	return nil
}

func (s *Changer) snapshot() *catalog.Snapshot { return s.session.Catalog() }
func (s *Changer) who() *auth.Subject          { return s.session.Identity().Current }

func (s *Changer) roles() *auth.Roles {
	if changed := s.Roles(); changed != nil {
		return changed
	}
	return s.db.o.Roles()
}

func (s *Changer) notice(state codes.Code, format string, args ...any) {
	s.raise("NOTICE", errs.SQL(state, format, args...))
}

func (s *Changer) warn(state codes.Code, format string, args ...any) {
	s.raise("WARNING", errs.SQL(state, format, args...))
}

func (s *Changer) raise(severity string, e *errs.Error) {
	if !s.quiet {
		s.session.Notice(sql.Notice{Severity: severity, State: string(e.State), Message: e.Message, Detail: e.Detail, Hint: e.Hint})
	}
}
