package postgres

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// localType is the type that holds a source type's values here.
type localType struct {
	// name is the type in SQL; base is name with domains resolved, and oid is that of base.
	name, base string
	oid        row.OID
	// source is the type in the source's SQL.
	source string
	// collate is the COLLATE clause of a column, or "". Only columnType sets it.
	collate string
	// lacking says that values are kept in their text form, and inexact that they then compare otherwise than on the source.
	lacking, inexact bool
	// readable is a type whose existing columns can take the text form of a lacking type, or 0. For a composite type or its array,
	// they must have these attributes.
	readable   row.OID
	attributes []string
}

type typeKey struct {
	oid uint32
	mod int32
}

// typeOf maps a type of the source, and creates the enums and domains that are missing.
func (d *definer) typeOf(ctx context.Context, oid uint32, mod int32) (localType, error) {
	if t, ok := d.types[typeKey{oid, mod}]; ok {
		return t, nil
	}
	st, err := d.src.describeType(ctx, oid, mod)
	t := localType{name: "text", base: "text", oid: row.Text, lacking: true, inexact: st.Compared && !slices.Contains(exactAsText, st.Name)}
	switch {
	case err != nil:
	case row.T(row.OID(oid)).Has(row.Portable):
		t = localType{name: st.Text, base: st.Text, oid: row.OID(oid)}
	case st.Element != 0:
		var e localType
		// An array of a domain over an array has no counterpart here.
		if e, err = d.typeOf(ctx, st.Element, mod); !e.lacking && !strings.HasSuffix(e.base, "[]") {
			t = localType{name: e.base + "[]", base: e.base + "[]", oid: row.T(e.oid).Array().OID}
		} else if e.readable != 0 {
			t.readable, t.attributes = row.ArrayOf(e.readable), e.attributes
		}
		t.inexact = t.lacking && (e.inexact || !e.lacking)
	case len(st.Attributes) > 0:
		t.readable, t.attributes = row.Record, st.Attributes
	case slices.Contains([]row.OID{row.Bit, row.VarBit, row.XID8}, row.OID(oid)):
		t.readable = row.OID(oid)
	case st.Enum:
		t, err = d.enum(ctx, st)
	case st.Base != 0:
		t, err = d.domain(ctx, st)
	}
	t.source = st.Text
	if err == nil {
		d.types[typeKey{oid, mod}] = t
	}
	return t, err
}

func (d *definer) domain(ctx context.Context, st sourceType) (localType, error) {
	base, err := d.typeOf(ctx, st.Base, st.BaseMod)
	if err != nil || base.lacking || st.Schema == "information_schema" {
		return base, err
	}
	schema, err := d.schema(ctx, st.Schema)
	if err != nil {
		return base, err
	}
	t := base
	t.name = qualified(schema, st.Name)
	if have, ok := d.Catalog().Type(schema, st.Name); ok {
		if have.Domain == nil || have.Domain.Base.OID != base.oid { // another type has the name
			return base, nil
		}
		return t, nil
	}
	if err := d.Define(ctx, "CREATE DOMAIN "+t.name+" AS "+base.name); err != nil {
		return t, err
	}
	for _, rule := range st.Rules {
		d.try(ctx, "ALTER DOMAIN "+t.name+" "+base.translate(rule))
	}
	return t, nil
}

// translate replaces casts to the source's type in an expression. Strings and quoted names stay as they are.
func (t localType) translate(expression string) string {
	if t.source == "" || t.source == t.name {
		return expression
	}
	cast := "::" + t.source
	return regexp.MustCompile(`'[^']*'|"[^"]*"|`+regexp.QuoteMeta(cast)+`(?:\w|"[^"]*")*`).ReplaceAllStringFunc(expression, func(token string) string {
		if token == cast {
			return "::" + t.name
		}
		return token
	})
}

// fits reports whether a column of an existing table can take values of the type. Single values may still be too large for it.
func (t localType) fits(column row.Type) bool {
	if column.OID == t.readable {
		fields, _ := cmp.Or(column.Element(), column).Fields()
		return slices.EqualFunc(fields, t.attributes, func(f row.Field, name string) bool { return f.Name == name })
	}
	return related(column.OID, t.oid) || column.OID == row.Text || column.OID == row.VarChar || row.IsEnum(column.OID) && row.IsEnum(t.oid)
}

// related reports whether two types hold the same kind of values.
func related(a, b row.OID) bool {
	families := [][]row.OID{{row.Int2, row.Int4, row.Int8, row.Numeric}, {row.Float4, row.Float8, row.Numeric}, {row.JSON, row.JSONB}, {row.Text, row.VarChar}}
	return a == b || slices.ContainsFunc(families, func(f []row.OID) bool { return slices.Contains(f, a) && slices.Contains(f, b) })
}
