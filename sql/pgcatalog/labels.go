package pgcatalog

import (
	"maps"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/views/catalog"
)

// pg_dump knows neither the policies of a materialized view nor the options that PostgreSQL's publications lack. It does dump security labels,
// so each such object has a label with the statements that complete it, and SECURITY LABEL runs them.

const publicationClassOID = 6104

func pgSeclabel(c *scan) {
	add := func(class int, oid delta.RelationID, statements []string) {
		if len(statements) > 0 {
			c.add(fields{"objoid": num(oid), "classoid": num(class), "objsubid": num(0), "provider": text(bind.LabelProvider),
				"label": text(strings.Join(statements, "; "))})
		}
	}
	for _, r := range c.users() {
		if r.Kind == catalog.MaterializedView {
			add(classOID, r.OID(), c.securityStatements(r))
		}
	}
	for _, p := range c.snapshot.Publications() {
		add(publicationClassOID, p.ID, optionStatements(p))
	}
}

// securityStatements returns the statements that give a relation its policies.
func (c *scan) securityStatements(r *catalog.Relation) (statements []string) {
	name := quote(r.Schema) + "." + quote(r.Name)
	if r.Forced {
		statements = append(statements, "ALTER TABLE "+name+" FORCE ROW LEVEL SECURITY")
	}
	for _, p := range r.Policies {
		statement := "CREATE POLICY " + quote(p.Name) + " ON " + name + " AS " + policyKind(p) + " FOR " + policyCommands[p.Command] + " TO " + quoted(c.policyRoles(p))
		if _, using := c.policyCondition(r, p.Using); !using.IsNull() {
			statement += " USING (" + using.Str() + ")"
		}
		if _, check := c.policyCondition(r, p.Check); !check.IsNull() {
			statement += " WITH CHECK (" + check.Str() + ")"
		}
		statements = append(statements, statement)
	}
	return statements
}

// optionStatements returns the statement that gives a publication its own options, if it has any. It also disables the publication, because
// a copy must not send anything before its operator says so.
func optionStatements(p *catalog.Publication) []string {
	var options []string
	for _, name := range slices.Sorted(maps.Keys(p.Options)) {
		isPreset := name == "copy_data" && p.Is(name)
		if !isPreset && !slices.Contains([]string{"publish", "publish_via_partition_root", "enabled"}, name) {
			options = append(options, quote(name)+" = "+literals([]string{p.Options[name]}))
		}
	}
	if options == nil {
		return nil
	}
	return []string{"ALTER PUBLICATION " + quote(p.Name) + " SET (" + strings.Join(options, ", ") + ", enabled = false)"}
}

// labelDependencies makes pg_dump write what a materialized view's policies read before the view, which its label follows at once.
func (c *scan) labelDependencies(r *catalog.Relation, depend func(onClass int, on delta.RelationID)) {
	for _, p := range r.Policies {
		for _, id := range p.DependsOn {
			if in, ok := c.snapshot.ByID(id); ok && !slices.Contains(c.snapshot.WithSources(in), r) {
				depend(classOID, in.OID())
			}
		}
		for _, called := range c.reached(p.Using + " " + p.Check) {
			depend(procOID, called)
		}
	}
}
