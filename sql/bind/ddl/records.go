package ddl

import (
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/views/catalog"
)

// withMapping adds the options that say how the records of a relation's Kafka topic become rows.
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
		parts, fromRecord := mapping.MetadataOptions[d.Defname]
		if fromRecord {
			values, ok = parts, true
		}
		switch {
		case !ok || d.Defnamespace != "":
			return errs.SQL(codes.InvalidParameterValue, "unrecognized parameter %q of a column", d.Defname)
		case reset:
			delete(options, d.Defname)
			continue
		case fromRecord: // A column has one source, so this option replaces any other. checkRecords checks the column's type.
			maps.DeleteFunc(options, func(name, _ string) bool { _, is := mapping.MetadataOptions[name]; return is })
		case !mapping.Applies(d.Defname, col.Type):
			return errs.SQL(codes.InvalidParameterValue, "parameter %q does not apply to column %q of type %s", d.Defname, col.Name, col.Type)
		}
		var err error
		if options[d.Defname], err = (&option{values: values}).read(d); err != nil {
			return err
		}
	}
	col.Options = options
	if len(options) == 0 {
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

// defaultByName gives a new column of a stream the part of the record that it is named after, such as the key for _key. A field of that name
// still comes first, as it did before streams had such columns.
func defaultByName(rel *catalog.Relation, col *catalog.Column) {
	name, hasUnderscore := strings.CutPrefix(col.Name, "_")
	if rel.Kind != catalog.Stream || !hasUnderscore {
		return
	}
	source := mapping.Source{Part: mapping.Part(name)}
	if source.Part == mapping.OneHeader || !source.Fits(col.Type) {
		return
	}
	if mapping.SourceOf(col.Options).Part != "" { // The column's options already name its source.
		return
	}
	if source.Part == mapping.Key && rel.Options[mapping.KeyFormat] == "none" {
		return
	}
	options := map[string]string{mapping.MetadataDefault: name}
	maps.Copy(options, col.Options)
	col.Options = options
}

// checkRecords checks the options that say which parts of a record fill the columns of a table or stream.
func checkRecords(rel *catalog.Relation) error {
	fields := 0
	for i := range rel.Columns {
		col := &rel.Columns[i]
		source := mapping.SourceOf(col.Options)
		if col.Generated != "" && source.Default {
			col.Options, source = nil, mapping.Source{} // The source came from defaultByName, and not from the user.
		}
		switch {
		case col.Hidden:
		case source.Part == "":
			if col.Generated == "" {
				fields++
			}
		case rel.Kind != catalog.Stream:
			return errs.SQL(codes.FeatureNotSupported, "column %q cannot come from a record's %s, because %q is not a stream", col.Name, source.Part, rel.Name).
				WithHint("Add append_only. A table takes its primary key from the record's key without an option.")
		case col.Generated != "":
			return errs.SQL(codes.InvalidParameterValue, "generated column %q cannot come from a record's %s", col.Name, source.Part)
		case !source.Fits(col.Type):
			return errs.SQL(codes.DatatypeMismatch, "column %q of type %s cannot hold a record's %s", col.Name, col.Type, source.Part)
		case source.Part == mapping.Key && rel.Options[mapping.KeyFormat] == "none":
			return errs.SQL(codes.InvalidParameterValue, "column %q comes from the record's key, which key_format = 'none' ignores", col.Name)
		}
	}
	return checkLines(rel, fields)
}

// checkLines checks the formats text and csv. fields is the number of columns that the record's value fills.
func checkLines(rel *catalog.Relation, fields int) error {
	format, delimiter := rel.Options["format"], rel.Options[mapping.Delimiter]
	switch {
	case (format == "text" || format == "csv") && rel.Kind != catalog.Stream:
		return errs.SQL(codes.FeatureNotSupported, "format %q is supported only for streams", format).WithHint("Add append_only.")
	case (format == "text" || format == "csv") && fields == 0:
		return errs.SQL(codes.InvalidTableDefinition, "format %q needs a column that is neither generated nor from the record's metadata", format)
	case delimiter != "" && format != "csv":
		return errs.SQL(codes.InvalidParameterValue, "parameter %q needs format = 'csv'", mapping.Delimiter)
	case delimiter != "" && (utf8.RuneCountInString(delimiter) != 1 || strings.ContainsAny(delimiter, "\"\r\n\uFFFD")):
		return errs.SQL(codes.InvalidParameterValue, "the delimiter must be one character, and not a quote or a line break")
	}
	return nil
}

// DroppedAs is the option in which a table's dropped column has its last name. Records in topics still have its values under that name.
const DroppedAs = "dropped_as"

// droppedOptions returns the options that a column keeps when it is dropped. In CSV it keeps its field, so it must be known whether it had one.
func droppedOptions(rel *catalog.Relation, col *catalog.Column) map[string]string {
	isSystemColumn := rel.Kind == catalog.Stream && col.Hidden
	if isSystemColumn || rel.Options["format"] == "csv" && !hasField(col) {
		return map[string]string{mapping.Metadata: "none"}
	}
	if rel.Kind == catalog.Table {
		return map[string]string{DroppedAs: col.Name}
	}
	return nil
}

// hasField reports whether a column is read from a field of the record's value, and is neither generated nor taken from its metadata.
func hasField(col *catalog.Column) bool {
	return col.Generated == "" && mapping.SourceOf(col.Options).Part == ""
}
