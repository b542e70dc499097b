package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// statement checks any statement.
func (a *analyzer) statement(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_SelectStmt:
		if parse.IntoOf(t.SelectStmt) != nil {
			return a.definition(n)
		}
		q, err := a.query(t.SelectStmt, nil, nil)
		return &plan.Select{Query: q}, err
	case *pg.Node_InsertStmt, *pg.Node_UpdateStmt, *pg.Node_DeleteStmt, *pg.Node_MergeStmt:
		return a.modification(n, nil)
	case *pg.Node_CopyStmt:
		return a.copy(t.CopyStmt)
	case *pg.Node_TruncateStmt:
		return a.truncate(t.TruncateStmt)
	case *pg.Node_DoStmt:
		return a.do(t.DoStmt)
	case *pg.Node_SecLabelStmt:
		return a.securityLabel(t.SecLabelStmt)
	case *pg.Node_CallStmt:
		// A call of the built-in procedure retry_rejected goes on to definition, unless a user's procedure of that name fits it.
		if fc := t.CallStmt.Funccall; builtinName(fc) != retryRejected || a.fitsRoutine(nil, fc, inWhere) {
			return a.procedureCall(fc)
		}
	case *pg.Node_TransactionStmt:
		return a.transaction(t.TransactionStmt)
	}
	if s, err := a.sessionStatement(n); s != nil || err != nil {
		return s, err
	}
	return a.definition(n)
}

// definition passes a statement to Options.Definitions.
func (a *analyzer) definition(n *pg.Node) (plan.Statement, error) {
	if a.o.Definitions == nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported here", a.st.FirstWords())
	}
	return a.o.Definitions(&Binder{a}, n)
}

// modification checks a statement that writes rows, at the top or as a WITH binding, whose outer scope then has the
// bindings before it.
func (a *analyzer) modification(n *pg.Node, outer *scope) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_InsertStmt:
		return a.insert(t.InsertStmt, outer)
	case *pg.Node_UpdateStmt:
		return a.update(t.UpdateStmt, outer)
	case *pg.Node_DeleteStmt:
		return a.delete(t.DeleteStmt, outer)
	case *pg.Node_MergeStmt:
		return a.mergeInto(t.MergeStmt, outer)
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "this statement is not allowed in WITH")
}

// sessionStatement checks a statement about the session: settings, prepared statements, cursors, locks; nil for another
// one.
func (a *analyzer) sessionStatement(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_VariableSetStmt:
		return a.set(t.VariableSetStmt)
	case *pg.Node_VariableShowStmt:
		return &plan.Show{Name: t.VariableShowStmt.Name}, nil
	case *pg.Node_ExplainStmt:
		return a.explain(t.ExplainStmt)
	case *pg.Node_PrepareStmt:
		return a.prepare(t.PrepareStmt)
	case *pg.Node_ExecuteStmt:
		return a.execute(t.ExecuteStmt)
	case *pg.Node_DeallocateStmt:
		return &plan.Deallocate{Name: t.DeallocateStmt.Name}, nil
	case *pg.Node_DeclareCursorStmt:
		return a.declareCursor(t.DeclareCursorStmt)
	case *pg.Node_FetchStmt:
		return a.fetch(t.FetchStmt)
	case *pg.Node_ClosePortalStmt:
		return &plan.CloseCursor{Name: t.ClosePortalStmt.Portalname}, nil
	case *pg.Node_LockStmt:
		return a.lock(t.LockStmt)
	case *pg.Node_DiscardStmt:
		return a.discard(t.DiscardStmt)
	case *pg.Node_ListenStmt:
		return &plan.Listen{Channel: t.ListenStmt.Conditionname}, nil
	case *pg.Node_UnlistenStmt:
		return &plan.Listen{Channel: t.UnlistenStmt.Conditionname, Stop: true}, nil
	case *pg.Node_NotifyStmt:
		return &plan.Notify{Channel: t.NotifyStmt.Conditionname, Payload: t.NotifyStmt.Payload}, nil
	}
	return nil, nil
}
