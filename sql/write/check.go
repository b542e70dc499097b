package write

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file compiles and checks the constraints that concern a single row: NOT NULL, CHECK, domains, generated columns, and the expressions
// of indexes. The compiled form (ingest.Rules) also serves produced records, so both kinds of writers obey the same rules.

// Checks compiles the CHECK constraints of a relation, then those of its columns' domains. The last check evaluates the expressions of its
// indexes, so that a row for which one fails is refused.
func Checks(rel *catalog.Relation) ([]ingest.Check, error) {
	cs := make([]ingest.Check, len(rel.Checks))
	for i, check := range rel.Checks {
		e, err := bind.AnalyzeExpr(check.Expr, rel)
		if err != nil {
			return nil, err
		}
		f, err := expr.Compile(e)
		if err != nil {
			return nil, err
		}
		defining, err := contextOf(rel, check)
		if err != nil {
			return nil, err
		}
		cs[i] = newCheck(defining, check.Name, expr.ReadsSettings(e), func(ectx *expr.Ctx, r row.Row) (bool, error) {
			v, err := f(ectx, r)
			return v.IsNull() || v.Bool(), err // NULL passes a CHECK
		})
	}
	for i := range rel.Columns {
		if rel.Columns[i].Domain == nil {
			continue
		}
		ofDomain, err := domainChecks(rel, i)
		if err != nil {
			return nil, err
		}
		cs = append(cs, ofDomain...)
	}
	cs = append(cs, encryptedChecks(rel)...)
	if len(rel.Exprs) == 0 {
		return cs, nil
	}
	p, err := bind.CompileIndexes(rel)
	if err != nil {
		return nil, err
	}
	return append(cs, ingest.Check{Holds: func(r row.Row) (bool, error) { return true, TryIndexes(rel, p, r) }}), nil
}

// domainChecks compiles the constraints of a column's domain. Each is a Check of its own, because each has the settings of its own session.
func domainChecks(rel *catalog.Relation, column int) (cs []ingest.Check, _ error) {
	c := &rel.Columns[column]
	for i := range max(len(c.Domain.Checks), 1) {
		part, stored := *c.Domain, catalog.Check{}
		if len(part.Checks) > 0 {
			part.Checks, stored = part.Checks[i:i+1], part.Checks[i]
		}
		holds, local, err := bind.DomainCheck(&part, c.Type, rel.Enums)
		if err != nil {
			return nil, err
		}
		defining, err := contextOf(rel, stored)
		if err != nil {
			return nil, err
		}
		check := newCheck(defining, part.Name, local, func(ectx *expr.Ctx, r row.Row) (bool, error) { return true, holds(ectx, r[column]) })
		check.Domain = true
		cs = append(cs, check)
	}
	return cs, nil
}

// TryIndexes fails if an index cannot compute its condition for a row, or the keys of a row that meets the condition. For a table from an
// earlier release, which lacks LazyIndexes, it fails if any index expression does. That must hold for SQL too, because a replay checks its
// rows again. An index refers to the expression rel.Exprs[i] by the negative number -1-i, in Where and in Columns.
func TryIndexes(rel *catalog.Relation, p *plan.IndexProgram, r row.Row) error {
	if !rel.LazyIndexes {
		for i := range rel.Exprs {
			if _, err := p.Try(i, r); err != nil {
				return err
			}
		}
		return nil
	}
	for i := range rel.Indexes {
		x := &rel.Indexes[i]
		if x.Where < 0 {
			in, err := p.Try(-1-x.Where, r)
			if err != nil {
				return err
			}
			if in.IsNull() || !in.Bool() {
				continue
			}
		}
		for _, place := range x.Columns {
			if place >= 0 {
				continue
			}
			if _, err := p.Try(-1-place, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// contextOf returns the context in which a constraint checks produced records.
func contextOf(rel *catalog.Relation, check catalog.Check) (ectx *expr.Ctx, err error) {
	ectx = expr.ForDefinition(rel)
	if rel.Mapping < catalog.ExactSemantics { // A member of an earlier release must accept the same records.
		return ectx, nil
	}
	ectx.Dates = check.Dates
	if check.TimeZone != "" {
		ectx.Location, err = expr.Zone(check.TimeZone)
	}
	return ectx, err
}

// newCheck creates the Check of a condition. local says that the condition depends on the settings of a session.
func newCheck(defaults *expr.Ctx, name string, local bool, holds func(*expr.Ctx, row.Row) (bool, error)) ingest.Check {
	c := ingest.Check{Name: name, Holds: func(r row.Row) (bool, error) { return holds(defaults, r) }}
	if local {
		c.InSession = holds
	}
	return c
}

// Holds evaluates a check by the settings of the transaction's session.
func (t *Transaction) Holds(c ingest.Check, r row.Row) (bool, error) {
	if c.InSession == nil {
		return c.Holds(r)
	}
	session := t.o.Expr()
	return c.InSession(session.Settings().At(session.Now), r)
}

// Rules compiles the checks and generated columns of a relation.
func Rules(rel *catalog.Relation) (*ingest.Rules, error) {
	checks, err := Checks(rel)
	if err != nil {
		return nil, err
	}
	rules := &ingest.Rules{Checks: checks}
	for i := range rel.Columns {
		if rel.Columns[i].Generated == "" {
			continue
		}
		e, err := bind.Generated(rel, i)
		if err != nil {
			return nil, err
		}
		f, err := expr.Compile(e)
		if err != nil {
			return nil, err
		}
		ectx := expr.ForDefinition(rel)
		rules.Generated = append(rules.Generated, ingest.Generated{Column: i, Value: func(r row.Row) (row.Value, error) { return f(ectx, r) }})
	}
	return rules, nil
}

// noRules is shared by the tables without checks or generated columns, which are the majority.
var noRules = &ingest.Rules{}

// compiledTables bounds how many definitions have their constraints kept compiled.
const compiledTables = 4096

// rules returns the Rules for SQL's rows of a relation, from a cache.
func (d *Database) rules(rel *catalog.Relation) (*ingest.Rules, error) {
	mayHaveRule := func(c catalog.Column) bool {
		return c.Generated != "" || c.Domain != nil || c.Options != nil || c.Type.OID == row.Bytea
	}
	if len(rel.Checks)+len(rel.Exprs) == 0 && !slices.ContainsFunc(rel.Columns, mayHaveRule) {
		return noRules, nil
	}
	d.mu.Lock()
	rules, ok := d.mu.rules[rel]
	d.mu.Unlock()
	if ok {
		return rules, nil
	}
	rules, err := Rules(rel)
	if err != nil {
		return nil, err
	}
	first, err := metadataRules(rel)
	if err != nil {
		return nil, err
	}
	rules.Generated = append(first, rules.Generated...)
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.mu.rules) >= compiledTables {
		clear(d.mu.rules)
	}
	d.mu.rules[rel] = rules
	return rules, nil
}

// generate fills a row's generated columns. A replicated row exists on its source even if a formula fails for it, as that of a virtual column
// may, so the column is then NULL.
func (t *Table) generate(r row.Row) error {
	if t.origin != CDC {
		return t.rules.Generate(r)
	}
	for _, g := range t.rules.Generated {
		v, err := g.Value(r)
		if e, ok := errors.AsType[*errs.Error](err); ok && strings.HasPrefix(string(e.State), "22") {
			v, t.Uncomputed = row.Null, fmt.Errorf("column %q: %w", t.Relation.Columns[g.Column].Name, err)
		} else if err != nil {
			return err
		}
		r[g.Column] = v
	}
	return nil
}

// validate fills a new row's generated columns, and checks its domains, NOT NULL and CHECK constraints.
func (t *Table) validate(r row.Row) error {
	rel := t.Relation
	if err := t.generate(r); err != nil {
		return err
	}
	for _, check := range t.rules.Checks {
		if check.Domain {
			if _, err := t.Holds(check, r); err != nil {
				return err
			}
		}
	}
	for i := range rel.Columns {
		c := &rel.Columns[i]
		if c.NotNull && r[i].IsNull() {
			return &errs.Error{Kind: errs.Constraint, State: codes.NotNullViolation, Schema: rel.Schema, Table: rel.Name, Column: c.Name,
				Message: "null value in column \"" + c.Name + "\" of relation \"" + rel.Name + "\" violates not-null constraint",
				Detail:  "Failing row contains " + Describe(rel, r) + "."}
		}
	}
	for _, check := range t.rules.Checks {
		if check.Domain {
			continue
		}
		ok, err := t.Holds(check, r)
		if err != nil {
			return err
		}
		if !ok {
			return &errs.Error{Kind: errs.Constraint, State: codes.CheckViolation, Schema: rel.Schema, Table: rel.Name, Constraint: check.Name,
				Message: "new row for relation \"" + rel.Name + "\" violates check constraint \"" + check.Name + "\"",
				Detail:  "Failing row contains " + Describe(rel, r) + "."}
		}
	}
	return nil
}

// Describe prints a row as PostgreSQL's error details do.
func Describe(rel *catalog.Relation, r row.Row) string {
	b := []byte{'('}
	for i, v := range r {
		if rel.Columns[i].Hidden {
			continue
		}
		if len(b) > 1 {
			b = append(b, ", "...)
		}
		if v.IsNull() {
			b = append(b, "null"...)
			continue
		}
		text := row.AppendText(nil, rel.Columns[i].Type, v)
		if len(text) > 64 {
			text = []byte(row.Clip(string(text), 64) + "...")
		}
		b = append(b, text...)
	}
	return string(append(b, ')'))
}
