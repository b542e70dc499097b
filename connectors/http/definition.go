package http

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

type definitionInput struct {
	Schema string `query:"schema" default:"public"`
	Name   string `query:"name" required:"true" example:"orders"`
}

type definitionOutput struct {
	Body struct {
		SQL string `json:"sql" doc:"the statements that create the relation, with its indexes, policies and comments, and without privileges"`
	}
}

func registerDefinition(api huma.API, o *Options) {
	huma.Register(api, huma.Operation{OperationID: "definition", Method: http.MethodGet, Path: "/v1/schema/definition", Summary: "The SQL that defines a table, stream or view"},
		func(ctx context.Context, in *definitionInput) (*definitionOutput, error) {
			text, err := definitionOf(ctx, o, in)
			if err != nil {
				return nil, failure(err)
			}
			out := &definitionOutput{}
			out.Body.SQL = text
			return out, nil
		})
}

func definitionOf(ctx context.Context, o *Options, in *definitionInput) (string, error) {
	v, err := o.viewer(ctx)
	if err != nil {
		return "", err
	}
	d := &definer{catalog: o.Catalog.Current().In(catalog.DatabaseID)}
	var ok bool
	switch d.rel, ok = d.catalog.Lookup(in.Schema, in.Name); {
	case !ok:
		return "", errs.SQL(codes.UndefinedTable, "relation %s.%s does not exist", in.Schema, in.Name)
	case !v.Sees(d.rel):
		return "", errs.SQL(codes.InsufficientPrivilege, "permission denied for table %s", in.Name)
	case !slices.Contains([]catalog.Kind{catalog.Table, catalog.Stream, catalog.View, catalog.MaterializedView}, d.rel.Kind):
		return "", errs.SQL(codes.WrongObjectType, "%s is not a table, stream or view", in.Name)
	}
	if d.session, err = o.Database.Open(ctx, sql.Options{User: caller(ctx), Mode: sql.ReadsOnly, Settings: map[string]string{"application_name": "http"}}); err != nil {
		return "", err
	}
	text := d.statements(ctx)
	return text, errors.Join(d.err, d.session.Close())
}

// definer writes a relation's definition. Names and expressions come from pg_catalog's functions, as they do for psql and pg_dump.
type definer struct {
	catalog *catalog.Snapshot
	rel     *catalog.Relation
	session sql.Session
	err     error // the first one
}

// rows runs a query of texts, in which $rel is the relation's OID. NULL is "".
func (d *definer) rows(ctx context.Context, query string) (out [][]string) {
	if d.err != nil {
		return nil
	}
	r, err := execute(ctx, d.session, strings.ReplaceAll(query, "$rel", fmt.Sprintf("%d::oid", d.rel.ID)))
	d.err = err
	if err != nil {
		return nil
	}
	for {
		batch, err := r.Next(ctx)
		if err == io.EOF {
			d.err = r.Close()
			return out
		} else if err != nil {
			d.err = errors.Join(err, r.Close())
			return nil
		}
		for _, one := range batch {
			texts := make([]string, len(one))
			for i, v := range one {
				texts[i] = strings.Clone(v.Str())
			}
			out = append(out, texts)
		}
	}
}

// list runs a query of one column.
func (d *definer) list(ctx context.Context, query string) (out []string) {
	for _, r := range d.rows(ctx, query) {
		out = append(out, r[0])
	}
	return out
}

// optionList writes a clause of options; "" if there are none.
func optionList(keyword, equals string, options map[string]string) string {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(options)) {
		if value := options[name]; value == "" {
			list = append(list, name)
		} else {
			list = append(list, name+equals+sql.Literal(value))
		}
	}
	if list == nil {
		return ""
	}
	return " " + keyword + " (" + strings.Join(list, ", ") + ")"
}

func (d *definer) statements(ctx context.Context) string {
	name, kind := strings.Join(d.list(ctx, `SELECT $rel::regclass::text`), ""), "TABLE"
	with := optionList("WITH", " = ", d.rel.Options)
	var all []string
	if d.rel.Query != "" {
		kind = strings.ToUpper(string(d.rel.Kind))
		query := strings.Join(d.list(ctx, `SELECT pg_catalog.pg_get_viewdef($rel)`), "")
		names := d.list(ctx, `SELECT pg_catalog.quote_ident(attname) FROM pg_attribute WHERE attrelid = $rel AND attnum > 0 AND NOT attisdropped ORDER BY attnum`)
		all = append(all, fmt.Sprintf("CREATE %s %s (%s)%s AS\n%s", kind, name, strings.Join(names, ", "), with, strings.Trim(query, " ;")))
	} else {
		parts := append(d.columns(ctx), d.list(ctx, `SELECT 'CONSTRAINT ' || pg_catalog.quote_ident(conname) || ' ' || pg_catalog.pg_get_constraintdef(oid, true) FROM pg_constraint
			WHERE conrelid = $rel AND contype IN ('p', 'u', 'c', 'f') ORDER BY position(contype::text IN 'pucf'), conname`)...)
		unlogged := map[bool]string{true: "UNLOGGED "}[d.rel.Unlogged]
		all = append(all, fmt.Sprintf("CREATE %sTABLE %s (\n  %s\n)%s", unlogged, name, strings.Join(parts, ",\n  "), with))
	}
	all = append(all, d.list(ctx, `SELECT pg_catalog.pg_get_indexdef(indexrelid, 0, true) FROM pg_index WHERE indrelid = $rel AND NOT indisprimary
		AND indexrelid NOT IN (SELECT conindid FROM pg_constraint WHERE conrelid = $rel AND contype = 'u') ORDER BY 1`)...)
	if d.rel.Security.Enabled {
		all = append(all, "ALTER TABLE "+name+" ENABLE ROW LEVEL SECURITY")
	}
	if d.rel.Forced {
		all = append(all, "ALTER TABLE "+name+" FORCE ROW LEVEL SECURITY")
	}
	all = append(all, d.list(ctx, `SELECT pg_catalog.concat('CREATE POLICY ', pg_catalog.quote_ident(polname), ' ON ', $rel::regclass, CASE WHEN NOT polpermissive THEN ' AS RESTRICTIVE' END,
			CASE polcmd WHEN 'r' THEN ' FOR SELECT' WHEN 'a' THEN ' FOR INSERT' WHEN 'w' THEN ' FOR UPDATE' WHEN 'd' THEN ' FOR DELETE' END,
			' TO ' || (SELECT pg_catalog.string_agg(pg_catalog.quote_ident(rolname), ', ' ORDER BY rolname) FROM pg_roles WHERE oid = ANY (polroles)),
			' USING (' || pg_catalog.pg_get_expr(polqual, polrelid, true) || ')', ' WITH CHECK (' || pg_catalog.pg_get_expr(polwithcheck, polrelid, true) || ')')
		FROM pg_policy WHERE polrelid = $rel ORDER BY polname`)...)
	if d.rel.Comment != "" {
		all = append(all, fmt.Sprintf("COMMENT ON %s %s IS %s", kind, name, sql.Literal(d.rel.Comment)))
	}
	for _, c := range d.rel.Columns {
		if c.Comment != "" && !c.Hidden {
			all = append(all, fmt.Sprintf("COMMENT ON COLUMN %s.%s IS %s", name, sql.Quote(c.Name), sql.Literal(c.Comment)))
		}
	}
	return strings.Join(all, ";\n") + ";"
}

// columns returns the definition of each column.
func (d *definer) columns(ctx context.Context) (out []string) {
	for _, r := range d.rows(ctx, `SELECT attname::text, pg_catalog.quote_ident(attname), pg_catalog.format_type(atttypid, atttypmod), pg_catalog.pg_get_expr(adbin, adrelid, true),
			CASE WHEN attnotnull THEN ' NOT NULL' END
		FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum WHERE attrelid = $rel AND attnum > 0 AND NOT attisdropped ORDER BY attnum`) {
		at := slices.IndexFunc(d.rel.Columns, func(c catalog.Column) bool { return c.Name == r[0] })
		if at < 0 {
			d.err = errs.SQL(codes.SerializationFailure, "%s changed while it was described", d.rel.Name)
			return nil
		}
		c, typ, expression, rule := &d.rel.Columns[at], r[2], r[3], ""
		serial := map[string]string{"smallint": "smallserial", "integer": "serial", "bigint": "bigserial"}[typ]
		switch sequence, plain := d.sequence(c); {
		case c.Generated != "":
			rule = " GENERATED ALWAYS AS (" + expression + ") STORED"
		case c.Identity != "":
			rule = " GENERATED " + map[string]string{"a": "ALWAYS", "d": "BY DEFAULT"}[c.Identity] + " AS IDENTITY" + sequence
		case plain && serial != "" && nextval.MatchString(c.Default):
			typ = serial
		case expression != "":
			rule = " DEFAULT " + expression
		}
		typ += optionList("OPTIONS", " ", c.Options)
		if c.Collation != "" {
			name := sql.Quote(c.Collation)
			if id := catalog.CollationID(c.Collation); id != 0 {
				name = strings.Join(d.list(ctx, fmt.Sprintf("SELECT pg_catalog.concat(collnamespace::regnamespace, '.', pg_catalog.quote_ident(collname)) FROM pg_collation WHERE oid = %d", id)), "")
			}
			typ += " COLLATE " + name
		}
		out = append(out, r[1]+" "+typ+r[4]+rule)
	}
	return out
}

// sequence returns the options of the sequence that a column owns. plain is set if there is one, and it has the default options.
func (d *definer) sequence(c *catalog.Column) (options string, plain bool) {
	if len(c.Owns) == 0 {
		return "", false
	}
	rel, ok := d.catalog.ByID(c.Owns[0])
	if !ok || rel.Sequence == nil {
		return "", false
	}
	s := rel.Sequence
	if _, most := row.IntegerRange(s.Type); s.Start == 1 && s.Increment == 1 && s.Min == 1 && s.Max == most && !s.Cycle {
		return "", true
	}
	return fmt.Sprintf(" (START %d INCREMENT %d MINVALUE %d MAXVALUE %d%s)", s.Start, s.Increment, s.Min, s.Max, map[bool]string{true: " CYCLE"}[s.Cycle]), false
}
