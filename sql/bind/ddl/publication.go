package ddl

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

var publicationOptions = map[string]option{
	"topic":                      {kind: optionText},
	"format":                     {kind: optionText, values: []string{"json", "avro", "protobuf", "debezium", "iceberg"}},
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
	"authorization":              {kind: optionText},
	"dead_letter_topic":          {kind: optionText},
	"batch_size":                 {kind: optionCount, max: 10_000},
	"max_attempts":               {kind: optionCount, max: 1_000_000_000},
	"backoff":                    {kind: optionInterval},
	"namespace":                  {kind: optionText},
	"commit_every":               {kind: optionInterval},
	"on_unsupported":             {kind: optionText, values: []string{"error", "null"}},
	"partition_by":               {kind: optionText, values: []string{"none", "day", "hour"}},
	"take_over":                  {kind: optionText},
	"timeout":                    {kind: optionInterval},
	"on_fault":                   {kind: optionText, values: []string{catalog.FailOnFault, catalog.SkipOnFault}},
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
	out.Options, out.Selections = map[string]string{}, map[delta.RelationID]*catalog.Selection{}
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
		table := n.GetPublicationObjSpec().GetPubtable()
		r, err := a.publishable(table)
		if err != nil {
			return nil, err
		}
		selection, err := a.selection(table, r)
		switch {
		case err != nil:
			return nil, err
		case remove && selection != nil:
			return nil, errs.SQL(codes.Syntax, "cannot use a WHERE clause or a column list when removing a table from a publication")
		case remove:
			out.Remove = append(out.Remove, r)
		case slices.Contains(out.Add, r) && (selection != nil || out.Selections[r.ID] != nil):
			return nil, errs.SQL(codes.DuplicateObject, "conflicting or redundant WHERE clauses or column lists for table %q", r.Name)
		case !slices.Contains(out.Add, r):
			if err := a.owned(r); err != nil {
				return nil, err
			}
			if err := a.RequireChanges(r); err != nil {
				return nil, err
			}
			out.Add = append(out.Add, r)
			if selection != nil {
				out.Selections[r.ID] = selection
			}
		}
	}
	return out, nil
}

func publicationOption(d *pg.DefElem) (string, error) {
	known, ok := publicationOptions[d.Defname]
	value, _ := parse.DefText(d)
	if slices.Contains(catalog.RecordOptions, d.Defname) && d.Arg != nil {
		return value, nil // '' resets the option
	}
	if !ok {
		return "", errs.SQL(codes.Syntax, "unrecognized publication parameter: %q", d.Defname)
	}
	switch d.Defname {
	case "webhook", "secret", "authorization": // no message may quote them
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
	if t == nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "TABLES IN SCHEMA is not supported").WithHint("List the tables, or use FOR ALL TABLES.")
	}
	r, err := a.Relation(t.Relation)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if !r.HasChanges() && (r.Kind != catalog.View || r.Temporary()) {
		return nil, errs.SQL(codes.InvalidParameterValue, "cannot add relation %q to publication", r.Name).WithDetail(catalog.WhatHasChanges)
	}
	return r, nil
}

// selection checks the row filter and the column list of a relation; nil if it has neither.
func (a *checker) selection(t *pg.PublicationTable, r *catalog.Relation) (_ *catalog.Selection, err error) {
	if t.WhereClause == nil && len(t.Columns) == 0 {
		return nil, nil
	}
	s := &catalog.Selection{}
	for _, name := range parse.Names(t.Columns) {
		i := r.ColumnIndex(name)
		if i < 0 || r.Columns[i].Hidden {
			return nil, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", name, r.Name)
		}
		if slices.Contains(s.Columns, i) {
			return nil, errs.SQL(codes.DuplicateObject, "duplicate column %q in publication column list", name)
		}
		s.Columns = append(s.Columns, i)
	}
	slices.Sort(s.Columns)
	if t.WhereClause == nil {
		return s, nil
	}
	if _, err := a.Expression(t.WhereClause, r, bind.FilterExpr); err != nil {
		// A row filter is bound like a CHECK constraint, so the message is reworded.
		if e, ok := err.(*errs.Error); ok {
			e.Message = strings.NewReplacer("check constraints", "publication WHERE expressions", "check constraint", "publication WHERE expression",
				"CHECK", "PUBLICATION WHERE").Replace(e.Message)
		}
		return nil, err
	}
	if name := systemColumnIn(t.WhereClause); name != "" {
		return nil, errs.SQL(codes.FeatureNotSupported, "system column %q is not supported in a publication WHERE expression", name)
	}
	for _, c := range r.Columns {
		s.Names = append(s.Names, c.Name)
	}
	if s.Where, err = a.storedText(t.WhereClause); catalog.CalledIn(s.Where) != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "invalid publication WHERE expression").WithDetail("User-defined functions are not allowed.")
	}
	return s, err
}
