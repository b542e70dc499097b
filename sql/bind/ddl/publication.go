package ddl

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

var publicationOptions = map[string]option{
	"topic":                      {kind: optionText},
	"format":                     {kind: optionText, values: []string{"json", "avro", "debezium", "iceberg"}},
	"types":                      {kind: optionText, values: []string{"json", "debezium"}},
	"schemas":                    {kind: optionBool},
	"decimals":                   {kind: optionText, values: []string{"precise", "string", "double"}},
	"partitions":                 {kind: optionCount, max: maxPartitions},
	"compact":                    {kind: optionBool},
	"copy_data":                  {kind: optionBool},
	"enabled":                    {kind: optionBool},
	"tombstones":                 {kind: optionBool},
	"publish":                    {kind: optionText},
	"publish_via_partition_root": {kind: optionBool},
	"webhook":                    {kind: optionText},
	"secret":                     {kind: optionText},
	"dead_letter_topic":          {kind: optionText},
	"batch_size":                 {kind: optionCount, max: 10_000},
	"max_attempts":               {kind: optionCount, max: 1_000_000_000},
	"backoff":                    {kind: optionInterval},
	"namespace":                  {kind: optionText},
	"commit_every":               {kind: optionInterval},
	"on_unsupported":             {kind: optionText, values: []string{"error", "null"}},
	"take_over":                  {kind: optionText},
	"timeout":                    {kind: optionInterval},
}

// publicationStatement checks a statement about publications; nil for another one.
func (a *checker) publicationStatement(n *pg.Node) (plan.Statement, error) {
	const publication = pg.ObjectType_OBJECT_PUBLICATION
	if s := n.GetCreatePublicationStmt(); s != nil {
		if err := a.databaseAllows(catalog.Create, "permission denied for database %s"); err != nil {
			return nil, err
		}
		if s.ForAllTables && !a.o.As.Super {
			return nil, errs.SQL(codes.InsufficientPrivilege, "must be superuser to create FOR ALL TABLES publication")
		}
		return a.definePublication(&plan.DefinePublication{Name: s.Pubname, Create: true, AllTables: s.ForAllTables}, s.Options, s.Pubobjects, false)
	}
	if s := n.GetAlterPublicationStmt(); s != nil {
		out := &plan.DefinePublication{Name: s.Pubname, Only: s.Action == pg.AlterPublicationAction_AP_SetObjects}
		return a.definePublication(out, s.Options, s.Pubobjects, s.Action == pg.AlterPublicationAction_AP_DropObjects)
	}
	if s := n.GetRenameStmt(); s.GetRenameType() == publication {
		return &plan.DefinePublication{Name: s.Object.GetString_().GetSval(), NewName: s.Newname}, nil
	}
	if s := n.GetDropStmt(); s.GetRemoveType() == publication {
		return &plan.DropPublication{Names: parse.Names(s.Objects), MissingOK: s.MissingOk}, nil
	}
	if s := n.GetAlterOwnerStmt(); s.GetObjectType() == publication {
		name := s.Object.GetString_().GetSval()
		p := a.o.Catalog.Publication(name)
		if p == nil {
			return nil, errs.SQL(codes.UndefinedObject, "publication %q does not exist", name)
		}
		return &plan.SetOwner{Object: plan.Object{Class: catalog.ClassPublication, ID: p.ID, Name: name}, To: roleSpec(s.Newowner), Word: "ALTER PUBLICATION"}, nil
	}
	return nil, nil
}

func (a *checker) definePublication(out *plan.DefinePublication, options, objects []*pg.Node, remove bool) (_ plan.Statement, err error) {
	out.Options = map[string]string{}
	for _, n := range options {
		d := n.GetDefElem()
		if _, again := out.Options[d.Defname]; again {
			return nil, errs.SQL(codes.Syntax, "conflicting or redundant options").At(a.pos(d.Location))
		}
		if out.Options[d.Defname], err = publicationOption(d); err != nil {
			return nil, err
		}
	}
	for _, n := range objects {
		r, err := a.publishable(n.GetPublicationObjSpec().GetPubtable())
		switch {
		case err != nil:
			return nil, err
		case remove:
			out.Remove = append(out.Remove, r)
		case !slices.Contains(out.Add, r):
			if err := a.owned(r); err != nil {
				return nil, err
			}
			if err := a.RequireChanges(r); err != nil {
				return nil, err
			}
			out.Add = append(out.Add, r)
		}
	}
	return out, nil
}

func publicationOption(d *pg.DefElem) (string, error) {
	known, ok := publicationOptions[d.Defname]
	if !ok {
		return "", errs.SQL(codes.Syntax, "unrecognized publication parameter: %q", d.Defname)
	}
	value, _ := parse.DefText(d)
	switch d.Defname {
	case "webhook", "secret": // no message may quote them
		return value, nil
	case "publish":
		words := strings.FieldsFunc(strings.ToLower(value), func(r rune) bool { return r == ',' || r == ' ' })
		for _, w := range words {
			if !slices.Contains([]string{"insert", "update", "delete", "truncate"}, w) {
				return "", errs.SQL(codes.Syntax, "unrecognized value for publication option \"publish\": %q", w)
			}
		}
		if len(words) == 0 {
			return "nothing", nil
		}
		return strings.Join(words, ", "), nil
	}
	return known.read(d)
}

// publishable finds a relation that a publication names; t is nil for TABLES IN SCHEMA.
func (a *checker) publishable(t *pg.PublicationTable) (*catalog.Relation, error) {
	switch {
	case t == nil:
		return nil, errs.SQL(codes.FeatureNotSupported, "TABLES IN SCHEMA is not supported").WithHint("List the tables, or use FOR ALL TABLES.")
	case t.WhereClause != nil || len(t.Columns) > 0:
		return nil, errs.SQL(codes.FeatureNotSupported, "row filters and column lists of publications are not supported").
			WithHint("Publish a materialized view with these rows and columns.")
	}
	r, err := a.Relation(t.Relation)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if !r.HasChanges() {
		return nil, errs.SQL(codes.InvalidParameterValue, "cannot add relation %q to publication", r.Name).WithDetail(catalog.WhatHasChanges)
	}
	return r, nil
}
