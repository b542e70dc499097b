package routine

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/expr"
)

// ExtraCheck returns how a session reports one of PL/pgSQL's additional checks (PostgreSQL 43.12.2): ERROR, WARNING or "". env may be nil.
func ExtraCheck(env expr.Env, check string) string {
	lists := func(setting string) bool {
		value, _ := env.Setting(setting)
		return strings.EqualFold(value, "all") || strings.Contains(strings.ToLower(value), check)
	}
	switch {
	case env == nil:
	case lists("plpgsql.extra_errors"):
		return "ERROR"
	case lists("plpgsql.extra_warnings"):
		return "WARNING"
	}
	return ""
}

// reportExtra reports a failed additional check, if the session asks for it.
func (f *frame) reportExtra(check string, state codes.Code, message string) error {
	switch severity := ExtraCheck(f.ctx.Env, check); severity {
	case "ERROR":
		return errs.SQL(state, "%s", message).WithDetail("%s check of extra_errors is active.", check)
	case "WARNING":
		f.host.Notice(sql.Notice{Severity: severity, State: string(state), Message: message})
	}
	return nil
}

// checkWidth is the check strict_multi_assignment.
func (f *frame) checkWidth(source, target int) error {
	if source == target {
		return nil
	}
	return f.reportExtra("strict_multi_assignment", codes.DatatypeMismatch, "number of source and target fields in assignment does not match")
}
