package session

import (
	"context"
	"errors"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// Replica is the session through which a subscription (CREATE SUBSCRIPTION) writes what it replicates from PostgreSQL. It runs a series of
// transactions, which run DDL as SQL text and write rows directly. A transaction begins with its first change. As with PostgreSQL's
// session_replication_role = replica, foreign keys are not checked. Only one goroutine may call the methods.
type Replica struct {
	s *Session
	// table caches the result of the last call of Table.
	table *write.Table
}

// Replica opens a session that writes a subscription's changes into a database, as the given role.
func (d *Database) Replica(database delta.RelationID, role uint32) *Replica {
	s := d.newInternalSession()
	s.database, s.identity.login, s.replicates = database, role, true
	// The role is a superuser, so a name must not resolve to an object that another user has created. Names from the source are schema-qualified.
	s.settings.Fix("search_path", "pg_catalog")
	return &Replica{s: s}
}

// Superuser reports whether the session's role is a superuser. Replica.Table checks no privileges, so no other role may write through a Replica.
func (r *Replica) Superuser() bool { return r.s.who().Super }

// Catalog returns the definitions that the transaction sees.
func (r *Replica) Catalog() *catalog.Snapshot { return r.s.snapshot() }

// Define runs the DDL statements in text. If one fails, all of them are undone, and the transaction stays usable.
func (r *Replica) Define(ctx context.Context, text string) error {
	// The name of this savepoint has a zero byte, so no SQL statement can name it.
	const mark = "\x00define"
	tx := r.s.begin()
	tx.Savepoint(mark)
	r.s.changer.Savepoint(mark)
	defer func() {
		_ = tx.Release(mark)
		r.s.changer.Release(mark)
	}()
	err := ddlAdapter{routeAdapter{r.s}}.Run(ctx, text)
	r.s.notices = nil
	if err != nil {
		if undo := errors.Join(tx.RollbackTo(mark), r.s.changer.RollbackTo(mark)); undo != nil {
			return undo
		}
	}
	return err
}

// Table opens a table for writing until the transaction ends.
func (r *Replica) Table(ctx context.Context, rel *catalog.Relation) (_ *write.Table, err error) {
	if t := r.table; t != nil && t.Relation == rel && t.Transaction == r.s.writes {
		return t, nil
	}
	st := r.s.beginWriteStatement(write.CDC)
	if err := r.s.lockRelation(ctx, rel, txn.RowExclusive); err != nil {
		return nil, err
	}
	if t := rel.GuardingTrigger(catalog.OnChange, true); t != nil {
		return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "trigger %q on %q is enabled for replication, and a subscription cannot run it", t.Name, rel.Name).
			WithHint("Enable the trigger without ALWAYS or REPLICA, or give the table the option %s = '%s'.", catalog.TriggersOption, catalog.SQLOnly)
	}
	r.table, err = st.Table(rel)
	return r.table, err
}

// Reject records a replicated row that a table cannot store, as a part of the transaction. The row appears in the relation TABLE__rejected,
// with the reason.
func (r *Replica) Reject(table *catalog.Relation, reason string, key, value []byte) error {
	return r.s.begin().Write(txn.Change{Relation: ingest.Rejections, New: ingest.Rejection(table, reason, key, value)})
}

// Commit ends the transaction and waits until it is durable.
func (r *Replica) Commit(ctx context.Context) error { return r.s.commit(ctx) }

// CommitIn commits without waiting for the disk, so that the next transaction can begin. The returned function waits for the outcome. The
// argument chain links successive commits: each takes effect only if all earlier ones in the chain do.
func (r *Replica) CommitIn(ctx context.Context, chain *txn.Chain) (wait func() error, err error) {
	tx := r.s.begin()
	if err := r.s.completeChanges(ctx); err != nil {
		r.Close()
		return nil, err
	}
	// GuardNames makes the commit fail if a topic that was created meanwhile has taken a name which the transaction's DDL uses.
	r.s.changer.GuardNames()
	defer r.s.endTx(true)
	return chain.Commit(ctx, tx, r.s.txStart)
}

// Close rolls back the open transaction.
func (r *Replica) Close() { r.s.endTx(false) }
