package simulation

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// production is one kind of statement in a migration. The word retype(plain,2) is the third form of the production "retype", for the
// subject "plain".
type production struct {
	// weight is how often the generator draws it.
	weight   int
	subjects []string
	// forms are templates (pipeline.go), and effect is what each of them does to the rows of a stored relation.
	forms  []string
	effect func(rows map[string]row)
	// run takes the place of forms.
	run func(m *migration, subject string, form int) error
}

// each returns a form for each word, which takes the place of WORD.
func each(template string, words ...string) (forms []string) {
	for _, word := range words {
		forms = append(forms, strings.ReplaceAll(template, "WORD", word))
	}
	return forms
}

// swapped returns the renames that exchange two names. In template, OLD is the object, and NEW its new name.
func swapped(template, a, b, placeOfA string) string {
	rename := func(old, name string) string { return strings.NewReplacer("OLD", old, "NEW", name).Replace(template) }
	return strings.Join([]string{rename(a, "aside"), rename(b, a+"!"), rename(placeOfA+"aside", b+"!")}, "; ")
}

// convertedN gives another result when it runs twice.
const convertedN = "(@.n * 3 + @.k) % 20"

func convertN(rows map[string]row) {
	for id, r := range rows {
		n, _ := strconv.Atoi(r["n"])
		k, _ := strconv.Atoi(r["k"])
		rows[id] = r.with("n", strconv.Itoa((n*3+k)%20))
	}
}

// removedN is a condition. It holds for the rows with the tag that the enums lack at first: see newRows.
const removedN = "@.n % 3 = 0"

func removeN(rows map[string]row) {
	maps.DeleteFunc(rows, func(_ string, r row) bool {
		n, _ := strconv.Atoi(r["n"])
		return n%3 == 0
	})
}

var (
	enums          = []string{"mood", "twin"}
	domains        = rolesOf(kindDomain)
	liveViews      = rolesOf(kindLiveView)
	allRelations   = rolesOf(kindTable, kindView, kindLiveView)
	schemaElements = rolesOf(kindType, kindDomain, kindFunction, kindTable, kindView, kindLiveView)
)

// productions is the grammar. A statement that the server refuses with one of migrationRefusals changes nothing.
var productions = map[string]production{
	"create":           {weight: 4, subjects: liveViews, run: (*migration).createView},
	"replace-live":     {weight: 12, subjects: liveViews, run: (*migration).replace},
	"replace-view":     {weight: 8, subjects: rolesOf(kindView), run: (*migration).replace},
	"replace-function": {weight: 8, subjects: rolesOf(kindFunction), run: (*migration).replace},
	"drop":             {weight: 1, subjects: rolesOf(kindView, kindLiveView, kindFunction), forms: []string{"DROP KIND @ CASCADE", "DROP KIND @"}},
	"recreate":         {weight: 4, subjects: append(rolesOf(kindSchema), schemaElements...), run: (*migration).recreate},
	"rename":           {weight: 5, subjects: schemaElements, forms: []string{"ALTER KIND @ RENAME TO @~"}},
	"move":             {weight: 3, subjects: schemaElements, forms: each("ALTER KIND @ SET SCHEMA WORD", "$blue", "$green")},
	"rename-schema":    {weight: 3, subjects: rolesOf(kindSchema), forms: []string{"ALTER SCHEMA @ RENAME TO @~"}},
	"swap-schemas":     {weight: 3, subjects: []string{"blue"}, forms: []string{swapped("ALTER SCHEMA OLD RENAME TO NEW", "$blue", "$green", "")}},
	"swap-relations":   {weight: 4, subjects: []string{"stock", "totals"}, run: (*migration).swapRelations},

	"add-label": {weight: 5, subjects: enums, forms: each("ALTER TYPE @ ADD VALUE WORD", "'@.more?'", "'@.more?' BEFORE '@.mid'", "'@.most?' AFTER '@.low'")},
	"rename-label": {weight: 4, subjects: enums,
		forms: each("ALTER TYPE @ RENAME VALUE '@.WORD' TO '@.WORD~'", "low", "low", "mid")},
	"swap-labels": {weight: 4, subjects: enums, forms: []string{swapped("ALTER TYPE @ RENAME VALUE 'OLD' TO 'NEW'", "@.low", "@.high", "")}},
	"add-attribute": {weight: 4, subjects: []string{"spot"},
		forms: each("ALTER TYPE @ ADD ATTRIBUTE WORD", "@.more? int", "@.most? $twin", "@.last? text")},
	"restrict-domain": {weight: 4, subjects: domains,
		forms: each("ALTER DOMAIN @ WORD", "ADD CHECK (VALUE > 0)", "ADD CHECK (VALUE > 1)", "ADD CHECK (VALUE > 2) NOT VALID", "SET NOT NULL")},
	"relax-domain": {weight: 5, subjects: domains, forms: each("ALTER DOMAIN @ WORD", "DROP CONSTRAINT @.check", "DROP CONSTRAINT @.check", "DROP NOT NULL")},

	"rename-column": {weight: 6, subjects: allRelations, forms: each("ALTER KIND @ RENAME COLUMN @.WORD TO @.WORD~", "id", "k", "n", "n", "tag", "mood")},
	"swap-columns":  {weight: 4, subjects: storedRelations, forms: []string{swapped("ALTER TABLE @ RENAME COLUMN OLD TO NEW", "@.a", "@.b", "")}},
	"add-column": {weight: 4, subjects: storedRelations,
		forms: each("ALTER TABLE @ ADD COLUMN @.extra? WORD", "int", "int DEFAULT 7", "$mood DEFAULT '$mood.low'", "$size DEFAULT 9", "uuid DEFAULT gen_random_uuid()")},
	"add-generated": {weight: 3, subjects: storedRelations, forms: []string{"ALTER TABLE @ ADD COLUMN @.twice? numeric GENERATED ALWAYS AS (@.n * 2) STORED"}},
	"add-sent":      {weight: 3, subjects: pipelineStreams, forms: []string{"ALTER TABLE @ ADD COLUMN @.echo? int"}},
	"drop-column": {weight: 4, subjects: storedRelations,
		forms: each("ALTER TABLE @ DROP COLUMN WORD", "@.extra", "@.twice", "@.qty", "@.spot", "@.b", "@.a CASCADE")},
	"retype": {weight: 7, subjects: storedRelations, forms: each("ALTER TABLE @ ALTER WORD", "@.n TYPE bigint", "@.n TYPE numeric", "@.n TYPE int", "@.id TYPE bigint",
		"@.k TYPE bigint", "@.tag TYPE varchar(20)", "@.qty TYPE $size", "@.mood TYPE text", "@.mood TYPE $twin USING @.mood::text::$twin")},
	"correct": {weight: 4, subjects: storedRelations, forms: each("ALTER TABLE @ ALTER WORD", "@.tag TYPE text USING 'high'", "@.a TYPE int USING @.a % 7 + 3",
		"@.b TYPE bigint USING coalesce(@.b, 4)")},
	"convert": {weight: 7, subjects: storedRelations, effect: convertN,
		forms: each("ALTER TABLE @ ALTER @.n TYPE WORD USING "+convertedN, "int", "int", "bigint")},
	"not-null": {weight: 4, subjects: storedRelations, forms: each("ALTER TABLE @ ALTER WORD NOT NULL", "@.b SET", "@.b SET", "@.b DROP", "@.k SET", "@.k DROP")},
	"drop-key": {weight: 2, subjects: pipelineTables, forms: []string{"ALTER TABLE @ DROP CONSTRAINT @.key"}},
	"add-key":  {weight: 3, subjects: pipelineTables, run: (*migration).addKey},
	"add-index": {weight: 4, subjects: slices.Concat(pipelineTables, liveViews),
		forms: each("CREATE INDEX ON @ (WORD)", "@.n", "@.k", "@.mood", "@.spot", "@.tag", "(@.n + 1)")},
	"add-unique": {weight: 2, subjects: []string{"stock", "clean", "totals", "balances", "sized"}, run: (*migration).addUniqueIndex},
	"drop-index": {weight: 2, subjects: []string{"blue"}, run: (*migration).dropIndex},

	"insert":    {weight: 6, subjects: storedRelations, run: (*migration).insert},
	"send":      {weight: 6, subjects: pipelineStreams, run: (*migration).send},
	"update":    {weight: 3, subjects: pipelineTables, effect: convertN, forms: each("UPDATE @ SET @.n = "+convertedN+"WORD", "", ", @.tag = 'high', @.a = 9, @.b = 8")},
	"delete":    {weight: 2, subjects: pipelineTables, effect: removeN, forms: []string{"DELETE FROM @ WHERE " + removedN}},
	"remove":    {weight: 4, subjects: pipelineStreams, effect: removeN, forms: []string{"SELECT remove_events('@', '" + removedN + "')"}},
	"truncate":  {weight: 2, subjects: storedRelations, effect: func(rows map[string]row) { clear(rows) }, forms: []string{"TRUNCATE @"}},
	"reprocess": {weight: 5, subjects: slices.Concat(pipelineStreams, liveViews), forms: []string{"SELECT reprocess('@')"}},
	"refresh":   {weight: 2, subjects: liveViews, forms: []string{"REFRESH MATERIALIZED VIEW @; TABLE @"}},

	"feed":   {weight: 2, subjects: slices.Concat(storedRelations, liveViews), run: (*migration).publish},
	"unfeed": {weight: 1, subjects: []string{"blue"}, run: alterFeed("DROP PUBLICATION %s")},
	"pause":  {weight: 2, subjects: []string{"blue"}, run: alterFeed("ALTER PUBLICATION %s SET (enabled = false)")},
}

// createView creates a view that is missing.
func (m *migration) createView(subject string, form int) error {
	if m.inventory.objects[subject] != nil {
		return errLeftOut
	}
	return m.create(subject, form)
}

// create creates an object, after what it needs.
func (m *migration) create(role string, form int) error {
	b, name := blueprints[role], role
	if role == "twin" {
		name = "mood"
	}
	if b.schema != "" {
		name = "$" + b.schema + "." + strings.ToUpper(name) // In lower case it would be a member of the schema.
	}
	variant := strings.ReplaceAll(b.variants[form%len(b.variants)], "SERIAL", m.source.next())
	return m.execute("CREATE KIND "+name+" "+variant, role, true)
}

func (m *migration) replace(subject string, form int) error {
	if m.inventory.objects[subject] == nil {
		return m.create(subject, form)
	}
	variants := blueprints[subject].variants
	return m.execute("CREATE OR REPLACE KIND @ "+variants[form%len(variants)], subject, true)
}

// recreate drops an object, creates it again with the views that have gone with it, and gives those their publications back.
func (m *migration) recreate(subject string, form int) error {
	before := m.inventory
	if before.objects[subject] == nil {
		return errLeftOut
	}
	if err := m.execute("DROP KIND @ CASCADE", subject, false); err != nil {
		return err
	}
	for _, role := range append([]string{subject}, liveViews...) {
		if before.objects[role] != nil && m.inventory.objects[role] == nil {
			if err := m.create(role, form); err != nil {
				return err
			}
		}
	}
	return m.republish(before)
}

// swapRelations lets two tables, or two views, exchange their names and schemas.
func (m *migration) swapRelations(subject string, _ int) error {
	other := map[string]string{"stock": "spare", "totals": "balances"}[subject]
	a, b := m.inventory.objects[subject], m.inventory.objects[other]
	if a == nil || b == nil {
		return errLeftOut
	}
	sql := swapped("ALTER KIND OLD RENAME TO NEW", "@", "$"+other, a.row["schema"]+".")
	if a.row["schema"] != b.row["schema"] {
		sql += "; ALTER KIND " + a.row["schema"] + ".$" + other + "! SET SCHEMA " + b.row["schema"]
		sql += "; ALTER KIND " + b.row["schema"] + ".@! SET SCHEMA " + a.row["schema"]
	}
	m.effects = append(m.effects, func(w *world) { w.relations[subject], w.relations[other] = w.of(other), w.of(subject) })
	return m.execute(sql, subject, false)
}

// addKey gives a table a primary key, in the place of the one that it may have.
func (m *migration) addKey(subject string, form int) error {
	sql := "ALTER TABLE @ ADD PRIMARY KEY " + []string{"(@.id)", "(@.k, @.id)"}[form%2]
	if o := m.inventory.objects[subject]; o == nil || o.member("key") != nil {
		sql = "ALTER TABLE @ DROP CONSTRAINT @.key; " + sql
	}
	return m.execute(sql, subject, false)
}

// dropIndex drops an index of any relation.
func (m *migration) dropIndex(subject string, form int) error {
	indexes := slices.DeleteFunc(slices.Clone(m.inventory.rows), func(r row) bool { return r["role"] != "index" })
	if len(indexes) == 0 {
		return errLeftOut
	}
	return m.execute("DROP INDEX "+indexes[form%len(indexes)]["member"], subject, false)
}

// addUniqueIndex indexes a column that is unique in all variants, because a view with a duplicate would fail where its query does not.
func (m *migration) addUniqueIndex(subject string, _ int) error {
	if subject == "totals" || subject == "balances" {
		return m.execute("CREATE UNIQUE INDEX ON @ (@.k)", subject, false)
	}
	return m.execute("CREATE UNIQUE INDEX ON @ (@.id)", subject, false)
}
