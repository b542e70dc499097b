package session

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file connects a session with sql/admin, which implements the administrative functions and procedures, such as retry_rejected.

// adminAdapter adapts a Session to the interface that admin.Procedures needs.
type adminAdapter struct{ ddlAdapter }

func (s adminAdapter) Subject() *auth.Subject      { return s.who() }
func (s adminAdapter) MayReadPast() error          { return s.mayReadPast() }
func (s adminAdapter) Written() *write.Transaction { return s.writeTx() }

func (s adminAdapter) ReadsSince(rel *catalog.Relation) log.Position { return s.readsSince(rel) }

func (s adminAdapter) AcceptsPartialErasure() bool {
	return s.settings.Value("miracledb.partial_erasure") == "on"
}

func (s adminAdapter) Relation(id delta.RelationID) (*catalog.Relation, error) {
	return s.relationOf(id)
}

func (s adminAdapter) MayWrite(what string) error {
	if s.inReadOnly() {
		return s.refuseWrite(what)
	}
	return nil
}

func (s adminAdapter) Table(rel *catalog.Relation) (*write.Table, error) {
	// The writer needs no context for evaluating expressions, because only its table is returned.
	w, err := s.writer(rel, nil)
	if err != nil {
		return nil, err
	}
	return w.Table, nil
}

func (s adminAdapter) Audit(kind, text string) {
	if s.db.o.Audit != nil {
		s.db.o.Audit(kind, s.who().Role.Name, s.remote, text)
	}
}

// procedures returns the transaction's instance of admin.Procedures, which it creates at the first call.
func (s *Session) procedures() *admin.Procedures {
	if s.admin == nil {
		o := &s.db.o
		parts := admin.Options{Log: o.Log, Catalog: o.Catalog, Sequencer: o.Sequencer, Codec: o.Codec, Circuits: o.Circuits, Purges: o.Purges}
		s.admin = admin.New(parts, adminAdapter{ddlAdapter{routeAdapter{s}}}, s.reader, s.changer)
	}
	return s.admin
}

// relationOf finds the relation that a function's regclass argument names.
func (s *Session) relationOf(id delta.RelationID) (*catalog.Relation, error) {
	rel, ok := s.snapshot().ByOID(id)
	isVisible := ok && (rel.Kind == catalog.System || rel.Database == s.snapshot().Within())
	if !isVisible {
		return nil, errs.SQL(codes.UndefinedTable, "relation with OID %d does not exist", id)
	}
	return rel, nil
}

// retryRejected implements CALL retry_rejected, which tries again to store records that a relation has rejected.
func (s *Session) retryRejected(ctx context.Context, st *plan.RetryRejected) (*result, error) {
	if s.inExplicitBlock || s.hasUncommittedWrites() {
		return nil, errs.SQL(codes.ActiveSQLTransaction, "retry_rejected cannot run inside a transaction block")
	}
	counts, err := s.procedures().RetryRejected(ctx, st)
	if err != nil {
		return nil, err
	}
	return &result{tag: "CALL", columns: describe(st.ResultColumns()), rows: &memoryRows{[]row.Row{counts}}}, nil
}

func (s adminAdapter) EventCondition(stream *catalog.Relation, text string) (string, error) {
	id := s.identify()
	return ddl.EventCondition(text, stream, bind.Options{Catalog: s.snapshot(), SearchPath: id.path, As: id.planningRole(), Literals: &bind.Literals{Session: s.expression(nil)}})
}
