package postgres

import (
	"context"
	"fmt"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
)

// A column that a subscription defines compares and sorts as on the source, or is refused. The user accepts a difference with the option
// allow_inexact, or by declaring the column.

// exactAsText are unsupported types that have comparisons, and whose text serves all the same. Bit strings sort as their texts do. The order
// of the others has no meaning: they are searched with operators of their own, which fail here.
var exactAsText = []string{"bit", "varbit", "tsvector", "tsquery", "hstore", "geometry", "geography", "vector", "halfvec", "sparsevec"}

// defaultCollation is the OID of the collation "default". It stands for the database's order, here as on the source.
const defaultCollation = 100

// columnType returns the type and the collation for a column of the source.
func (d *definer) columnType(ctx context.Context, def *definition, c column) (localType, error) {
	t, err := d.typeOf(ctx, c.Type, c.Mod)
	if err != nil {
		return t, err
	}
	difference := ""
	if t.inexact {
		difference = "type " + t.source
	} else if !t.lacking && c.Collation != 0 && c.Collation != defaultCollation {
		if t.collate, difference, err = d.collation(ctx, c.Collation); err != nil {
			return t, err
		}
	}
	leaveOut := fmt.Sprintf("To leave the column out, list the others on the source: ALTER PUBLICATION %s SET TABLE %s (...);",
		sql.Quote(d.src.sub.Publications[0]), qualified(def.Schema, def.Name))
	if difference != "" && !d.src.sub.AllowInexact {
		return t, errs.SQL(codes.FeatureNotSupported, "column %q of table %q has %s, whose values would compare or sort differently here", c.Name, def.Name, difference).
			WithHint("Here: give the subscription the option allow_inexact to compare them as plain text, or declare the column yourself. %s", leaveOut)
	}
	if t.lacking {
		d.warn(fmt.Sprintf("column %q of table %q has type %s, which is not supported: its values are kept as text", c.Name, def.Name, t.source), leaveOut)
	}
	return t, nil
}

// collation returns the COLLATE clause for a collation of the source, and creates one of ICU that a user has defined there. difference names
// a collation that has no equal here.
func (d *definer) collation(ctx context.Context, oid uint32) (clause, difference string, err error) {
	var schema, name, locale string
	var byBytes, isASCII, isICU bool
	// The column of an ICU locale has another name since PostgreSQL 17.
	err = d.src.QueryRow(ctx, `SELECT nspname, collname, coalesce(j ->> 'colllocale', j ->> 'colliculocale', ''),
			collprovider = 'b' OR collprovider = 'c' AND collcollate ~ '^(C|POSIX)($|\.)', collprovider = 'c' AND collctype IN ('C', 'POSIX'),
			collprovider = 'i' AND collisdeterministic AND j ->> 'collicurules' IS NULL
		FROM pg_collation l JOIN pg_namespace n ON n.oid = collnamespace, to_jsonb(l) j WHERE l.oid = $1`, oid).
		Scan(&schema, &name, &locale, &byBytes, &isASCII, &isICU)
	difference = "collation " + sql.Quote(name)
	switch {
	case err != nil || !byBytes && !isICU:
		return "", difference, err
	case byBytes && (isASCII || locale == "C"):
		return ` COLLATE "C"`, "", nil
	case byBytes:
		return "", "", nil
	case schema == "pg_catalog":
		return " COLLATE " + sql.Quote(locale+"-x-icu"), "", nil
	}
	if schema, err = d.schema(ctx, schema); err != nil {
		return "", "", err
	}
	name = qualified(schema, name)
	if d.Define(ctx, "CREATE COLLATION IF NOT EXISTS "+name+" (provider = icu, locale = "+sql.Literal(locale)+")") != nil {
		return "", difference, nil
	}
	return " COLLATE " + name, "", nil
}
