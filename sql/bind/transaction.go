package bind

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// transaction checks BEGIN, COMMIT, ROLLBACK and the savepoints.
func (a *analyzer) transaction(n *pg.TransactionStmt) (plan.Statement, error) {
	t := &plan.Transaction{Name: n.SavepointName, Chain: n.Chain}
	switch n.Kind {
	case pg.TransactionStmtKind_TRANS_STMT_BEGIN, pg.TransactionStmtKind_TRANS_STMT_START:
		t.Kind, t.Start = plan.Begin, n.Kind == pg.TransactionStmtKind_TRANS_STMT_START
	case pg.TransactionStmtKind_TRANS_STMT_COMMIT:
		t.Kind = plan.Commit
	case pg.TransactionStmtKind_TRANS_STMT_ROLLBACK:
		t.Kind = plan.Rollback
	case pg.TransactionStmtKind_TRANS_STMT_SAVEPOINT:
		t.Kind = plan.Savepoint
	case pg.TransactionStmtKind_TRANS_STMT_RELEASE:
		t.Kind = plan.ReleaseSavepoint
	case pg.TransactionStmtKind_TRANS_STMT_ROLLBACK_TO:
		t.Kind = plan.RollbackTo
	case pg.TransactionStmtKind_TRANS_STMT_PREPARE:
		return nil, errs.SQL(codes.FeatureNotSupported, "PREPARE TRANSACTION is not supported")
	default:
		return nil, errs.SQL(codes.FeatureNotSupported, "%s PREPARED is not supported", strings.Fields(strings.ToUpper(a.st.Text()))[0])
	}
	modes, err := a.modes(n.Options)
	if err != nil {
		return nil, err
	}
	t.Isolation, t.SetReadOnly, t.SetDeferrable = modes.isolation, modes.readOnly, modes.deferrable
	return t, nil
}

// transactionModes are the modes of BEGIN and SET TRANSACTION.
type transactionModes struct {
	isolation            string
	readOnly, deferrable *bool
}

func (a *analyzer) modes(list []*pg.Node) (m transactionModes, err error) {
	for _, n := range list {
		d := n.GetDefElem()
		v, _ := parse.DefText(d)
		switch d.Defname {
		case "transaction_isolation":
			m.isolation = strings.ToLower(v)
		case "transaction_read_only":
			on := v != "0"
			m.readOnly = &on
		case "transaction_deferrable":
			on := v != "0"
			m.deferrable = &on
		default:
			return m, errs.SQL(codes.FeatureNotSupported, "transaction mode %q is not supported", d.Defname)
		}
	}
	return m, nil
}
