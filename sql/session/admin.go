package session

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// administering adapts a Session to the interface that admin.Procedures needs.
type administering struct{ defining }

func (s administering) Who() *auth.Who              { return s.who() }
func (s administering) MayReadPast() error          { return s.mayReadPast() }
func (s administering) Written() *write.Transaction { return s.written() }

func (s administering) Relation(id delta.RelationID) (*catalog.Relation, error) {
	return s.relationOf(id)
}

func (s administering) MayWrite(what string) error {
	if s.inReadOnly() {
		return s.refuseWrite(what)
	}
	return nil
}

func (s administering) Table(rel *catalog.Relation) (*write.Table, error) {
	w, err := s.writer(rel, nil)
	if err != nil {
		return nil, err
	}
	return w.Table, nil
}

func (s administering) Audit(kind, text string) {
	if s.db.o.Audit != nil {
		s.db.o.Audit(kind, s.who().Role.Name, s.remote, text)
	}
}

// procedures returns the administrative procedures of the transaction.
func (s *Session) procedures() *admin.Procedures {
	if s.admin == nil {
		o := &s.db.o
		parts := admin.Options{Log: o.Log, Catalog: o.Catalog, Sequencer: o.Sequencer, Codec: o.Codec, Circuits: o.Circuits, Purges: o.Purges}
		s.admin = admin.New(parts, administering{defining{reading{s}}}, s.reader, s.changer)
	}
	return s.admin
}

// relationOf finds the relation that a function's regclass argument names.
func (s *Session) relationOf(id delta.RelationID) (*catalog.Relation, error) {
	rel, ok := s.snapshot().ByID(id)
	if !ok || rel.Kind != catalog.System && rel.Database != s.snapshot().Within() {
		return nil, errs.SQL(codes.UndefinedTable, "relation with OID %d does not exist", id)
	}
	return rel, nil
}

func (s *Session) retryRejected(ctx context.Context, st *plan.RetryRejected) (*result, error) {
	if s.block || s.tx != nil && s.tx.Dirty() {
		return nil, errs.SQL(codes.ActiveSQLTransaction, "retry_rejected cannot run inside a transaction block")
	}
	counts, err := s.procedures().RetryRejected(ctx, st)
	if err != nil {
		return nil, err
	}
	return &result{tag: "CALL", columns: describe(st.ResultColumns()), rows: &list{[]row.Row{counts}}}, nil
}
