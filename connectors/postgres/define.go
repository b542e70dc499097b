package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// definer creates and alters tables and types after the source's, within one transaction.
type definer struct {
	*session.Replica
	src   *source
	warn  func(message, hint string)
	types map[typeKey]localType
	// tables and links know the enums of the source: links has those that the transaction has met.
	tables map[uint32]*table
	links  []enumLink
}

func newDefiner(p *progress, src *source, warn func(message, hint string)) *definer {
	return &definer{Replica: p.replica, src: src, warn: warn, types: map[typeKey]localType{}, tables: p.tables}
}

// try runs DDL that replication can do without, such as a default that calls a function of the source.
func (d *definer) try(ctx context.Context, text string) {
	if err := d.Define(ctx, text); err != nil {
		d.warn(fmt.Sprintf("left out: %s (%v)", text, err), "")
	}
}

// schema returns the schema for an object of a source schema, and creates it when it is missing.
func (d *definer) schema(ctx context.Context, name string) (string, error) {
	name = d.src.localSchema(d.Catalog(), name)
	if _, ok := d.Catalog().Namespace(name); ok {
		return name, nil
	}
	return name, d.Define(ctx, "CREATE SCHEMA "+sql.Quote(name))
}

// table finds or creates the table that receives a source table's rows.
func (d *definer) table(ctx context.Context, def *definition) (*catalog.Relation, error) {
	schema, err := d.schema(ctx, def.Schema)
	if err != nil {
		return nil, err
	}
	if rel, ok := d.Catalog().Lookup(schema, def.Name); ok {
		return rel, d.checkFit(ctx, rel, def)
	}
	err = d.createTable(ctx, qualified(schema, def.Name), def)
	rel, _ := d.Catalog().Lookup(schema, def.Name)
	return rel, err
}

func (d *definer) hasRows(ctx context.Context, rel *catalog.Relation) (bool, error) {
	w, err := d.Table(ctx, rel)
	if err != nil {
		return false, err
	}
	if err := w.Each(ctx, rel, func(row.Row) error { return io.EOF }); !errors.Is(err, io.EOF) {
		return false, err
	}
	return true, nil
}

var serials = map[string]string{"smallint": "smallserial", "integer": "serial", "bigint": "bigserial"}

// createTable tries the whole definition first. When an expression of it fails, it creates the bare table and adds the expressions one by one.
func (d *definer) createTable(ctx context.Context, name string, def *definition) error {
	listed := def.listed()
	var whole, bare, later []string
	for _, a := range def.Attributes {
		if a.Dropped || !a.Published && listed {
			continue
		}
		if !a.Published {
			if ok, err := d.computable(ctx, def, a); err != nil {
				return err
			} else if !ok {
				continue
			}
		}
		t, err := d.columnType(ctx, def, a.column)
		if err != nil {
			return err
		}
		text, expression := a.quoted()+" "+t.name+t.collate, t.translate(a.Expression)
		if !a.Published { // the source does not send a generated column, so it is computed here
			text += " GENERATED ALWAYS AS (" + expression + ") STORED"
			whole, later = append(whole, text), append(later, "ADD COLUMN "+text)
			continue
		}
		if a.Serial && a.NotNull && serials[t.name] != "" {
			text, expression = a.quoted()+" "+serials[t.name], ""
		}
		if a.NotNull {
			text += " NOT NULL"
		}
		bare = append(bare, text)
		if expression != "" && !a.Generated {
			text += " DEFAULT " + expression
			later = append(later, "ALTER COLUMN "+a.quoted()+" SET DEFAULT "+expression)
		}
		whole = append(whole, text)
	}
	create := func(parts []string) error {
		if def.Key != nil {
			parts = append(parts, "PRIMARY KEY ("+def.names(def.Key)+")")
		}
		return d.Define(ctx, "CREATE TABLE "+name+" ("+strings.Join(parts, ", ")+")")
	}
	if create(whole) == nil {
		return nil
	}
	if err := create(bare); err != nil {
		return err
	}
	for _, change := range later {
		d.try(ctx, "ALTER TABLE "+name+" "+change)
	}
	return nil
}

// placeOf returns the index of a column in a table's rows, or -1.
func placeOf(rel *catalog.Relation, name string) int {
	return slices.IndexFunc(rel.Columns, func(c catalog.Column) bool { return c.Name == name && !c.Hidden })
}

// keyless reports whether a table lacks a primary key.
func keyless(rel *catalog.Relation) bool { return rows.RowIDColumn(rel) >= 0 }

func misfit(rel *catalog.Relation, format string, args ...any) error {
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "%q does not fit the source's table: %s", rel.Name, fmt.Sprintf(format, args...)).
		WithHint("Here: alter, rename or drop %s, or subscribe WITH (schema = 'another').", qualified(rel.Schema, rel.Name))
}

// checkFit fails unless an existing relation can take the source's rows.
func (d *definer) checkFit(ctx context.Context, rel *catalog.Relation, def *definition) error {
	if format := rel.Options["format"]; rel.Kind != catalog.Table || format != "" && format != "json" {
		return misfit(rel, "it is not a table that SQL can update")
	}
	l, err := newLayout(rel, def.columns())
	if err != nil {
		return err
	}
	var key []int
	for i, c := range l.columns {
		t, err := d.typeOf(ctx, c.Type, c.Mod)
		if err != nil {
			return err
		}
		if have := rel.Columns[l.places[i]].Type; !t.fits(have) {
			return misfit(rel, "column %q has type %s here and %s on the source", c.Name, have, t.source)
		}
		if slices.Contains(def.Key, c.Number) {
			key = append(key, l.places[i])
		}
	}
	if index, _, ok := rel.UniqueKey(key); !keyless(rel) && (!ok || index != 0) {
		return misfit(rel, "its primary key is not the source's")
	}
	for i, c := range rel.Columns {
		if !c.Hidden && c.Generated == "" && c.Const == nil && (c.NotNull || c.Default != "") && !slices.Contains(l.places, i) {
			return misfit(rel, "the source does not send column %q, which therefore needs NULL or a constant as its default", c.Name)
		}
	}
	return nil
}
