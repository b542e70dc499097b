package ddl

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// optionKind is what the value of a relation's option must be.
type optionKind uint8

const (
	optionText optionKind = iota
	optionBool
	optionCount    // a whole number from 1
	optionInterval // PostgreSQL's interval text
	optionColumn   // a column of the relation
	optionIgnored  // a hint about PostgreSQL's own storage, which no answer depends on
)

// option is one WITH (...) option of a relation.
type option struct {
	kind   optionKind
	values []string // the only ones possible; nil: any
	max    int64    // of a count; 0: none
	// kinds are the kinds of relation that have the option.
	kinds []catalog.Kind
}

var (
	tables     = []catalog.Kind{catalog.Table, catalog.Stream}
	stored     = []catalog.Kind{catalog.Table, catalog.Stream, catalog.MaterializedView}
	streamOnly = []catalog.Kind{catalog.Stream}
	viewOnly   = []catalog.Kind{catalog.MaterializedView}
)

// maxPartitions bounds a topic's partitions, as the broker does.
const maxPartitions = 10000

// relationOptions are what WITH (…) takes of a relation: options of our own, and PostgreSQL's storage options, which change nothing here.
var relationOptions = withMapping(map[string]option{
	catalog.KeepTopic:       {kind: optionBool, kinds: tables},
	"append_only":           {kind: optionBool, kinds: tables},
	"topic":                 {kind: optionText, kinds: tables},
	"format":                {kind: optionText, values: []string{"json", "avro", "protobuf", "text", "csv"}, kinds: tables},
	mapping.Delimiter:       {kind: optionText, kinds: streamOnly},
	mapping.IgnoredFields:   {kind: optionText, kinds: []catalog.Kind{catalog.Table}},
	"partitions":            {kind: optionCount, max: maxPartitions, kinds: tables},
	catalog.ShardKeyOption:  {kind: optionColumn, kinds: []catalog.Kind{catalog.Stream, catalog.MaterializedView}},
	catalog.KeyOption:       {kind: optionColumn, kinds: streamOnly},
	catalog.EventIDOption:   {kind: optionColumn, kinds: streamOnly},
	catalog.TagsOption:      {kind: optionColumn, kinds: streamOnly},
	catalog.TriggersOption:  {kind: optionText, values: []string{"all", catalog.SQLOnly}, kinds: tables},
	"event_time":            {kind: optionColumn, kinds: streamOnly},
	"watermark":             {kind: optionInterval, kinds: streamOnly},
	"idle_timeout":          {kind: optionInterval, kinds: streamOnly},
	"max_future":            {kind: optionInterval, kinds: streamOnly},
	"on_fault":              {kind: optionText, values: []string{"reject", "refuse"}, kinds: stored},
	"retention":             {kind: optionInterval, kinds: stored},
	"emit":                  {kind: optionText, values: []string{"on_change", "on_window_close"}, kinds: viewOnly},
	timeZoneOption:          {kind: optionText, kinds: viewOnly},
	catalog.DateOrderOption: {kind: optionText, values: catalog.DateOrders, kinds: viewOnly},
	"fillfactor":            {kind: optionIgnored, kinds: stored},
	catalog.CheckOption:     {kind: optionText, values: []string{"local", "cascaded"}, kinds: []catalog.Kind{catalog.View}},
	"row_security":          {kind: optionText, values: []string{"on", "off"}, kinds: []catalog.Kind{catalog.MaterializedView}},

	"security_barrier": {kind: optionBool, kinds: []catalog.Kind{catalog.View}},
	"security_invoker": {kind: optionBool, kinds: []catalog.Kind{catalog.View}},
})

// foreignOptions maps the options of ksqlDB to ours.
var foreignOptions = map[string]string{"kafka_topic": "topic", "value_format": "format", "timestamp": "event_time"}

// optionsOf reads WITH (...) of a relation that is to be of a kind (for a table, append_only makes it a stream: see
// isStream).
//
// Errors: 22023 for an unknown option, a bad value or a second one of the same name.
func (a *checker) optionsOf(list []*pg.Node, kind catalog.Kind) (map[string]string, error) {
	var out map[string]string
	for _, n := range list {
		d := n.GetDefElem()
		known, ok := relationOptions[d.Defname]
		ignored := known.kind == optionIgnored || strings.HasPrefix(d.Defname, "autovacuum_") || d.Defnamespace == "toast"
		switch {
		case ignored && kind != catalog.View:
			continue
		case d.Defnamespace != "":
			return nil, errs.SQL(codes.InvalidParameterValue, "unrecognized parameter namespace %q", d.Defnamespace).At(a.pos(d.Location))
		case foreignOptions[d.Defname] != "":
			return nil, errs.SQL(codes.InvalidParameterValue, "unrecognized parameter %q", d.Defname).WithHint("Use the option %s.", foreignOptions[d.Defname])
		case !ok:
			return nil, errs.SQL(codes.InvalidParameterValue, "unrecognized parameter %q", d.Defname)
		}
		if _, again := out[d.Defname]; again {
			return nil, errs.SQL(codes.InvalidParameterValue, "parameter %q specified more than once", d.Defname)
		}
		if d.Defname == catalog.ShardKeyOption && kind == catalog.Table {
			return nil, errs.SQL(codes.FeatureNotSupported, "a table cannot be sharded").WithHint("Add append_only: only streams have a shard_key, and every node holds all tables.")
		}
		if !slices.Contains(known.kinds, kind) {
			return nil, errs.SQL(codes.InvalidParameterValue, "parameter %q does not apply to a %s", d.Defname, kind)
		}
		if d.Defname == "on_fault" && kind == catalog.MaterializedView {
			known.values = []string{catalog.FailOnFault, catalog.SkipOnFault}
		}
		v, err := known.read(d)
		if err != nil {
			return nil, err
		}
		if out == nil {
			out = map[string]string{}
		}
		out[d.Defname] = v
	}
	if out["append_only"] == "false" {
		delete(out, "append_only")
	}
	return out, nil
}

// isStream reports whether WITH (...) says append_only.
func isStream(list []*pg.Node) (bool, error) {
	for _, n := range list {
		if d := n.GetDefElem(); d.Defname == "append_only" && d.Defnamespace == "" {
			known := relationOptions[d.Defname]
			v, err := known.read(d)
			return v == "true", err
		}
	}
	return false, nil
}

// read returns an option's value as the catalog keeps it.
func (o *option) read(d *pg.DefElem) (string, error) {
	v, given := parse.DefText(d)
	bad := func(hint string) error {
		e := errs.SQL(codes.InvalidParameterValue, "invalid value for parameter %q: %q", d.Defname, v)
		if hint != "" {
			e = e.WithHint("%s", hint)
		}
		return e
	}
	switch o.kind {
	case optionBool:
		on, ok := parse.BoolText(v, given)
		if !ok {
			return "", bad("Give true or false.")
		}
		return strconv.FormatBool(on), nil
	case optionCount:
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < 1 || o.max > 0 && n > o.max {
			return "", bad("Give a number from 1 to " + strconv.FormatInt(o.max, 10) + ".")
		}
		return strconv.FormatInt(n, 10), nil
	case optionInterval:
		if _, err := row.ParseText(row.T(row.Interval), v); err != nil || v == "" {
			return "", bad("Give an interval, such as '5 seconds'.")
		}
		return v, nil
	}
	if o.values != nil {
		low := strings.ToLower(v)
		for _, want := range o.values {
			if low == want {
				return low, nil
			}
		}
		return "", bad("Valid values are \"" + strings.Join(o.values, "\", \"") + "\".")
	}
	if v == "" {
		return "", bad("")
	}
	return v, nil
}

// eventTime checks that the options' event_time names a column with a time.
func eventTime(r *catalog.Relation) error {
	for _, option := range []string{"idle_timeout", "max_future"} {
		if r.Options[option] != "" && r.Options["watermark"] == "" {
			return errs.SQL(codes.InvalidParameterValue, "parameter %q needs \"watermark\"", option)
		}
	}
	name := r.Options["event_time"]
	if name == "" {
		if r.Options["watermark"] != "" {
			return errs.SQL(codes.InvalidParameterValue, "parameter \"watermark\" needs \"event_time\"")
		}
		return nil
	}
	i := r.ColumnIndex(name)
	if i < 0 {
		return errs.SQL(codes.UndefinedColumn, "column %q named in event_time does not exist", name)
	}
	switch r.Columns[i].Type.OID {
	case row.Timestamp, row.TimestampTZ:
		return nil
	}
	return errs.SQL(codes.DatatypeMismatch, "event_time column %q must be type timestamp with time zone or timestamp without time zone, not type %s",
		name, expr.BaseName(r.Columns[i].Type)).WithHint("If records have the time as a number, declare the column as timestamptz OPTIONS (epoch_unit 'milliseconds').")
}
