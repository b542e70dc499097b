package ddl

import (
	"maps"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/views/catalog"
)

// withMapping adds the options that say how records become rows.
func withMapping(options map[string]option) map[string]option {
	for _, list := range []map[string][]string{mapping.ColumnOptions, mapping.RelationOptions} {
		for name, values := range list {
			options[name] = option{kind: optionText, values: values, kinds: tables}
		}
	}
	return options
}

// setColumnOptions applies OPTIONS (…) of a column's definition, or ALTER COLUMN … SET (…) or RESET (…).
func setColumnOptions(col *catalog.Column, list []*pg.Node, reset bool) error {
	options := map[string]string{}
	maps.Copy(options, col.Options)
	for _, n := range list {
		d := n.GetDefElem()
		if d.Defname == "n_distinct" || d.Defname == "n_distinct_inherited" {
			continue // hints for PostgreSQL's planner
		}
		values, ok := mapping.ColumnOptions[d.Defname]
		switch {
		case !ok || d.Defnamespace != "":
			return errs.SQL(codes.InvalidParameterValue, "unrecognized parameter %q of a column", d.Defname)
		case reset:
			delete(options, d.Defname)
			continue
		case !mapping.Applies(d.Defname, col.Type):
			return errs.SQL(codes.InvalidParameterValue, "parameter %q does not apply to column %q of type %s", d.Defname, col.Name, col.Type)
		}
		var err error
		if options[d.Defname], err = (&option{values: values}).read(d); err != nil {
			return err
		}
	}
	if col.Options = options; len(options) == 0 {
		col.Options = nil
	}
	return nil
}

func (x *alteration) columnOptions(c *pg.AlterTableCmd) error {
	i, err := x.find(c.Name)
	if err != nil {
		return err
	}
	return setColumnOptions(&x.rel.Columns[i], c.Def.GetList().GetItems(), c.Subtype == pg.AlterTableType_AT_ResetOptions)
}
