package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// LabelProvider is the provider of the security labels in which pg_dump carries the definitions that it does not know.
const LabelProvider = "miracledb"

// securityLabel checks SECURITY LABEL. A label is not stored: its statements run as those of DO would, and pg_seclabel computes it again.
func (a *analyzer) securityLabel(n *pg.SecLabelStmt) (plan.Statement, error) {
	if n.Provider != LabelProvider {
		return nil, errs.SQL(codes.InvalidParameterValue, "security label provider %q is not loaded", n.Provider)
	}
	statements, err := parse.Parse(n.Label)
	isForeign := func(s *parse.Statement) bool {
		return s.Tree.GetCreatePolicyStmt() == nil && s.Tree.GetAlterTableStmt() == nil && s.Tree.GetAlterPublicationStmt() == nil
	}
	if err != nil || len(statements) == 0 || slices.ContainsFunc(statements, isForeign) {
		return nil, errs.SQL(codes.InvalidParameterValue, "the security label is not one that pg_dump has written")
	}
	return a.inlineBlock("plpgsql", "BEGIN "+n.Label+"\n; END", "SECURITY LABEL")
}
