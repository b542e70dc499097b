package expr

import (
	_ "embed"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// pgCasts is pg_cast of PostgreSQL 15: source, target, castcontext, castmethod.
//
//go:embed pg_cast.txt
var pgCasts string

// CastRule is one row of pg_cast.
type CastRule struct {
	Source, Target row.OID
	Context        CastContext
	// Binary is castmethod 'b': the value is taken as it is.
	Binary bool
}

type castPair struct{ from, to row.OID }

// CastRules is pg_cast between the supported types.
var CastRules, castByPair = parseCasts(pgCasts)

func parseCasts(text string) ([]CastRule, map[castPair]CastContext) {
	var rules []CastRule
	pairs := map[castPair]CastContext{}
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		r := CastRule{signatureType(f[0]), signatureType(f[1]), Implicit, f[3] == "b"}
		if !row.Supported(r.Source) || !row.Supported(r.Target) {
			continue
		}
		switch f[2] {
		case "a":
			r.Context = Assignment
		case "e":
			r.Context = Explicit
		}
		rules = append(rules, r)
		pairs[castPair{r.Source, r.Target}] = r.Context
	}
	return rules, pairs
}

// stringCategory is the pg_type.typcategory of text, varchar and the other string types.
const stringCategory = 'S'

// CanCast reports whether a value of type from may become one of type to in a context (PostgreSQL's
// find_coercion_pathway): by pg_cast, element by element for arrays, by text form to any string type on assignment and
// from any string type explicitly. An unknown literal becomes anything.
func CanCast(from, to row.OID, context CastContext) bool {
	switch {
	case from == to || from == row.Unknown || to == AnyOID:
		return true
	case to == AnyEnum:
		return row.IsEnum(from)
	case generic(to):
		return true // the polymorphic rules decide
	}
	if c, ok := castByPair[castPair{from, to}]; ok {
		return c <= context
	}
	if fe, te := row.ElementOf(from), row.ElementOf(to); fe != 0 && te != 0 {
		if to != row.Int2Vector && to != row.OidVector {
			return CanCast(fe, te, context)
		}
	}
	if from == row.Record || to == row.Record {
		if from == row.Record && category(to) == stringCategory && context >= Assignment {
			return true
		}
		return category(from) == stringCategory && context == Explicit
	}
	if !row.Supported(from) && !row.Supported(to) {
		return false
	}
	if category(to) == stringCategory {
		return context >= Assignment
	}
	return category(from) == stringCategory && context >= Explicit
}

// CommonType is the type that CASE, UNION, VALUES, ARRAY, GREATEST and IN give to values of several types (PostgreSQL
// 10.5). An unmatched pair is 42804; what names the construct in its message ("CASE", "UNION").
func CommonType(types []row.Type, what string) (row.Type, error) {
	if len(types) == 0 {
		return row.T(row.Text), nil
	}
	common, known, sameMod := types[0], types[0].OID != row.Unknown, true
	for _, t := range types[1:] {
		switch {
		case t.OID == row.Unknown:
			sameMod = false
			continue
		case !known:
			common, known, sameMod = t, true, false
			continue
		case t.OID == common.OID:
			sameMod = sameMod && t.Mod == common.Mod
			continue
		case category(t.OID) != category(common.OID):
			return row.Type{}, errs.SQL(codes.DatatypeMismatch, "%s types %s and %s cannot be matched", what, BaseName(common), BaseName(t))
		}
		sameMod = false
		if !preferred(common.OID) && CanCast(common.OID, t.OID, Implicit) && !CanCast(t.OID, common.OID, Implicit) {
			common = t
		}
	}
	if !known {
		return row.T(row.Text), nil
	}
	for _, t := range types {
		if !CanCast(t.OID, common.OID, Implicit) {
			return row.Type{}, errs.SQL(codes.CannotCoerce, "%s could not convert type %s to %s", what, BaseName(t), BaseName(common))
		}
	}
	if common.HoldsRecords() {
		return commonRecord(common.OID, types), nil
	}
	if !sameMod {
		common.Mod = 0
	}
	return common, nil
}
