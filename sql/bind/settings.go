package bind

import (
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// set checks SET and RESET.
func (a *analyzer) set(n *pg.VariableSetStmt) (plan.Statement, error) {
	s := &plan.Set{Name: n.Name, Local: n.IsLocal}
	switch n.Kind {
	case pg.VariableSetKind_VAR_SET_VALUE:
		var err error
		s.Value, err = a.settingValue(n)
		return s, err
	case pg.VariableSetKind_VAR_SET_DEFAULT, pg.VariableSetKind_VAR_RESET:
		s.Default, s.Reset = true, n.Kind == pg.VariableSetKind_VAR_RESET
		return s, nil
	case pg.VariableSetKind_VAR_RESET_ALL:
		return &plan.Set{Default: true, Reset: true}, nil
	case pg.VariableSetKind_VAR_SET_CURRENT:
		return nil, errs.SQL(codes.FeatureNotSupported, "SET ... FROM CURRENT is not supported")
	}
	prefix := ""
	switch n.Name {
	case "TRANSACTION SNAPSHOT":
		return &plan.Set{Name: "transaction_snapshot", Value: parse.ConstText(n.Args[0].GetAConst()), Local: true}, nil
	case "TRANSACTION":
	case "SESSION CHARACTERISTICS":
		prefix = "default_"
	default:
		return nil, errs.SQL(codes.FeatureNotSupported, "SET %s is not supported", n.Name)
	}
	modes, err := a.modes(n.Args)
	if err != nil {
		return nil, err
	}
	return modes.settings(prefix), nil
}

// settings are the modes as settings of the transaction, or with the prefix "default_" of the session.
func (m transactionModes) settings(prefix string) plan.Statement {
	var out *plan.Set
	add := func(name, value string) {
		out = &plan.Set{Name: prefix + name, Value: value, Local: prefix == "", Next: out}
	}
	if m.deferrable != nil {
		add("transaction_deferrable", strconv.FormatBool(*m.deferrable))
	}
	if m.readOnly != nil {
		add("transaction_read_only", strconv.FormatBool(*m.readOnly))
	}
	if m.isolation != "" {
		add("transaction_isolation", m.isolation)
	}
	return out
}

// lists has the settings that take several values. The entry is true if the values are names, which must be quoted.
var lists = map[string]bool{"search_path": true, "datestyle": false, "temp_tablespaces": true, "session_preload_libraries": true,
	"local_preload_libraries": true}

// settingValue joins the values of SET (flatten_set_variable_args).
func (a *analyzer) settingValue(n *pg.VariableSetStmt) (string, error) {
	quoted, isList := lists[strings.ToLower(n.Name)]
	if len(n.Args) > 1 && !isList {
		return "", errs.SQL(codes.InvalidParameterValue, "SET %s takes only one argument", n.Name)
	}
	parts := make([]string, len(n.Args))
	for i, arg := range n.Args {
		cast := arg.GetTypeCast()
		if cast != nil { // SET TIME ZONE INTERVAL '...'
			arg = cast.Arg
		}
		c := arg.GetAConst()
		if c == nil {
			return "", errs.SQL(codes.FeatureNotSupported, "this value of %q is not supported", n.Name)
		}
		parts[i] = parse.ConstText(c)
		if cast != nil && strings.EqualFold(n.Name, "timezone") {
			var err error
			if parts[i], err = hoursOf(parts[i]); err != nil {
				return "", err
			}
		}
		if quoted {
			parts[i] = parse.QuoteName(parts[i])
		}
	}
	return strings.Join(parts, ", "), nil
}

// hoursOf is the interval of SET TIME ZONE INTERVAL as a number of hours.
func hoursOf(interval string) (string, error) {
	v, err := row.ParseText(row.T(row.Interval), interval)
	if err != nil {
		return "", err
	}
	months, days, micros := v.Interval()
	if months != 0 || days != 0 {
		return "", errs.SQL(codes.InvalidParameterValue, "invalid value for parameter \"TimeZone\": \"%s\"", interval).
			WithDetail("An interval that is used as a time zone cannot have months or days.")
	}
	return strconv.FormatFloat(float64(micros)/3600e6, 'f', -1, 64), nil
}

// explainOptions are EXPLAIN's Boolean options.
var explainOptions = map[string]bool{"analyze": true, "verbose": true, "costs": true, "buffers": true, "settings": true,
	"wal": true, "timing": true, "summary": true, "generic_plan": true}

// explain checks EXPLAIN.
func (a *analyzer) explain(n *pg.ExplainStmt) (plan.Statement, error) {
	out := &plan.Explain{Options: map[string]string{}}
	for _, o := range n.Options {
		d := o.GetDefElem()
		v, given := parse.DefText(d)
		if d.Defname == "format" {
			switch v {
			case "text", "json":
			case "xml", "yaml":
				return nil, errs.SQL(codes.FeatureNotSupported, "EXPLAIN format %q is not supported", v).At(a.pos(d.Location))
			default:
				return nil, errs.SQL(codes.InvalidParameterValue, "unrecognized value for EXPLAIN option %q: %q", d.Defname, v).At(a.pos(d.Location))
			}
		} else if !explainOptions[d.Defname] {
			return nil, errs.SQL(codes.Syntax, "unrecognized EXPLAIN option %q", d.Defname).At(a.pos(d.Location))
		} else {
			on, ok := parse.BoolText(v, given)
			if !ok {
				return nil, errs.SQL(codes.Syntax, "%s requires a Boolean value", d.Defname)
			}
			v = "off"
			if on {
				v = "on"
			}
		}
		out.Options[d.Defname] = v
	}
	out.Analyze = out.Options["analyze"] == "on"
	for _, name := range []string{"wal", "timing"} {
		if out.Options[name] == "on" && !out.Analyze {
			return nil, errs.SQL(codes.InvalidParameterValue, "EXPLAIN option %s requires ANALYZE", strings.ToUpper(name))
		}
	}
	var err error
	out.Statement, err = a.statement(n.Query)
	return out, err
}

// prepare checks PREPARE; the statement is analyzed from its text when it is kept.
func (a *analyzer) prepare(n *pg.PrepareStmt) (plan.Statement, error) {
	out := &plan.Prepare{Name: n.Name}
	for _, t := range n.Argtypes {
		typ, err := a.typeName(t.GetTypeName())
		if err != nil {
			return nil, err
		}
		out.Types = append(out.Types, typ)
	}
	from, _, err := a.queryBounds()
	if err != nil {
		return nil, err
	}
	out.Text = strings.TrimSpace(a.st.Source[from:a.st.End])
	return out, nil
}

// execute checks EXECUTE. Untyped arguments stay so: they take the types of the statement's parameters.
func (a *analyzer) execute(n *pg.ExecuteStmt) (plan.Statement, error) {
	out := &plan.Execute{Name: n.Name}
	for _, p := range n.Params {
		e, err := a.expression(nil, p, inExecute)
		if err != nil {
			return nil, err
		}
		out.Args = append(out.Args, e)
	}
	return out, nil
}

// discard checks DISCARD.
func (a *analyzer) discard(n *pg.DiscardStmt) (plan.Statement, error) {
	word := map[pg.DiscardMode]string{pg.DiscardMode_DISCARD_ALL: "ALL", pg.DiscardMode_DISCARD_PLANS: "PLANS",
		pg.DiscardMode_DISCARD_SEQUENCES: "SEQUENCES", pg.DiscardMode_DISCARD_TEMP: "TEMP"}[n.Target]
	return &plan.Discard{What: word}, nil
}
