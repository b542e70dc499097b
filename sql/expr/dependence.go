package expr

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// NullWith reports whether an expression is certain to be NULL when the parts of it that isNull accepts are NULL.
func NullWith(e Expr, isNull func(Expr) bool) bool {
	if isNull(e) {
		return true
	}
	switch e := e.(type) {
	case *Cast:
		return NullWith(e.Arg, isNull)
	case *Not:
		return NullWith(e.Arg, isNull)
	case *Call:
		propagatesNull := e.Func.Strict && e.Func.Kind == ScalarFunc && !e.VariadicArray
		return propagatesNull && slices.ContainsFunc(e.Args, func(arg Expr) bool { return NullWith(arg, isNull) })
	}
	return false
}

// sessionNames and sessionPrefixes name the functions that answer from the session or the catalog.
var (
	sessionNames = strings.Fields(`acldefault aclexplode col_description currval lastval nextval obj_description row_security_active session_user set_config setval
		create_restore_point shobj_description txid_current verify_view verify_subscription resync_table replay_dead_letters discard_dead_letters
		check_relation repair_relation table_transactions undo_transaction undo_table undo_tables expect_no_events erase_key erasure_status erasures
		remove_events reprocess`)
	sessionPrefixes = []string{"current_", "has_", "pg_", "to_reg"}
	// sessionless are the exceptions to the prefixes.
	sessionless = strings.Fields("pg_char_to_encoding pg_column_size pg_encoding_to_char pg_get_keywords pg_sleep pg_timezone_abbrevs pg_timezone_names pg_typeof pg_wal_lsn_diff")
)

// NeedsSession reports whether a function has no answer without Ctx.Env.
func (f *Func) NeedsSession() bool {
	if f.Routine != nil {
		return !f.Routine.Sealed
	}
	if f.Queries || featureFunctions[f.Name] == "zk" && f.Volat != Immutable {
		return true
	}
	if f.OID == 0 || f.Volat == Immutable || slices.Contains(sessionless, f.Name) {
		return false
	}
	beginsName := func(prefix string) bool { return strings.HasPrefix(f.Name, prefix) }
	return slices.Contains(sessionNames, f.Name) || slices.ContainsFunc(sessionPrefixes, beginsName)
}

// AsksModel returns the name of a function in e whose answer comes from the operator's model, or "".
func AsksModel(e Expr) (name string) {
	Walk(e, func(e Expr) bool {
		if c, ok := e.(*Call); ok && c.Func.Queries && featureFunctions[c.Func.Name] == "nlp" {
			name = c.Func.Name
		}
		return name == ""
	})
	return name
}

// CastNeedsSession reports whether a cast looks up the name of a relation, a schema, a role or a user's type.
func CastNeedsSession(c *Cast) bool {
	isObjectID := func(t row.Type) bool {
		return t.OID == row.RegClass || t.OID == row.RegNamespace || t.OID == row.RegRole
	}
	from := c.Arg.Type()
	if name, ok := c.Arg.(*Const); ok && c.To.OID == row.RegType && from.OID == row.Unknown && !name.Value.IsNull() {
		_, builtin, _ := regLookup(nil, row.RegType, name.Value.Str())
		return !builtin
	}
	parsesName := isObjectID(c.To) && (isString(from.OID) || from.OID == row.Unknown)
	printsName := isObjectID(from) && isString(c.To.OID)
	return parsesName || printsName
}

// IsTypeOfUserType reports whether a call is pg_typeof of a type that a user has created. Only the catalog has its name.
func IsTypeOfUserType(c *Call) bool {
	return c.Func.Routine == nil && c.Func.Name == "pg_typeof" && c.Args[0].Type().CatalogOID() >= firstUserType
}

// checkTypeIsNamed fails for a user's type if there is no session to name it. A definition of an earlier release goes on without the name.
func checkTypeIsNamed(ctx *Ctx, oid int64) error {
	if oid < firstUserType || ctx != nil && ctx.Env != nil || ctx.Predates(catalog.ExactSemantics) {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "the name of a user-defined type is not available in a view, an index or a constraint").
		WithHint("Compute it in a query or a plain view.")
}
