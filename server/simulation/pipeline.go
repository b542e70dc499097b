package simulation

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// The pipeline is the part of the database that migrations change. It has two schemas of its own, and a migration creates each of its objects
// when it first needs it.
//
// A History names an object or a column by its role. That is its name, with or without the suffix that a rename adds or removes, so two
// objects exchange their roles when they exchange their names. SQL is written as a template, in which the inventory replaces:
//
//	$totals     by the qualified name of the object
//	$totals.n   by the name of a column, an attribute or a label of it
//	$totals!    by its name without the schema
//	$totals~    by the name that a rename gives it; likewise $totals.n~
//	$totals.n?  by the name of a new column or label. The statement is left out if that exists
//	@, KIND     by $ and the role that the statement works on, and by the key words for that object
const renameSuffix = "_x"

var placeholder = regexp.MustCompile(`\$([a-z]+)(?:\.([a-z]+))?([!~?]?)`)

// The kinds of objects are the key words of ALTER and DROP.
const (
	kindSchema    = "SCHEMA"
	kindType      = "TYPE"
	kindDomain    = "DOMAIN"
	kindFunction  = "FUNCTION"
	kindAggregate = "AGGREGATE"
	kindTable     = "TABLE"
	kindView      = "VIEW"
	kindLiveView  = "MATERIALIZED VIEW"
)

// blueprint says how to create an object.
type blueprint struct {
	kind, schema string
	// variants are the texts that can follow its name. A replacement chooses another one.
	variants []string
}

var (
	pipelineTables  = []string{"stock", "spare"}
	pipelineStreams = []string{"plain", "keyed"}
	// storedRelations have the same columns. The model knows id, k and n.
	storedRelations = slices.Concat(pipelineTables, pipelineStreams)
)

// columnTypes has the columns of storedRelations. A migration adds one again that has been dropped.
var columnTypes = [][2]string{{"id", "int"}, {"k", "int"}, {"n", "int"}, {"a", "int"}, {"b", "int"}, {"tag", "text"},
	{"mood", "$mood"}, {"qty", "$qty"}, {"spot", "$spot"}}

func stored(schema, constraint, options string) blueprint {
	var columns []string
	for _, c := range columnTypes {
		columns = append(columns, c[0]+" "+c[1])
	}
	return blueprint{kindTable, schema, []string{"(" + strings.Join(columns, ", ") + constraint + ") WITH (topic = 'pipeline.SERIAL'" + options + ")"}}
}

// queries returns the blueprint of a view. In a query, "=> n" names a column of the view.
func queries(kind, schema, options string, texts ...string) blueprint {
	for i, text := range texts {
		texts[i] = options + " AS " + strings.ReplaceAll(text, "=> ", "AS @.")
	}
	return blueprint{kind, schema, texts}
}

// onlyInTwin is the label that tells the enum "twin" from the enum "mood", whose name it has.
const onlyInTwin = "other"

// blueprints has the objects of the pipeline by role. An expression that can fail is in a place where each executor must evaluate it.
var blueprints = map[string]blueprint{
	"blue":  {kindSchema, "", []string{""}},
	"green": {kindSchema, "", []string{""}},

	"mood": {kindType, "blue", []string{"AS ENUM ('low', 'mid', 'high')"}},
	"twin": {kindType, "green", []string{"AS ENUM ('high', 'mid', 'low', '" + onlyInTwin + "')"}},
	"spot": {kindType, "blue", []string{"AS (x int, m $mood)"}},
	"qty":  {kindDomain, "blue", []string{"AS int"}},
	"size": {kindDomain, "green", []string{"AS $qty"}},

	"scale": {kindFunction, "blue", []string{
		"(x bigint) RETURNS bigint IMMUTABLE RETURN x * 2",
		"(x bigint) RETURNS bigint IMMUTABLE RETURN x + 7",
		"(x bigint) RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT x * 3'",
		"(x bigint) RETURNS bigint IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN x % 5; END'",
		"(x bigint) RETURNS bigint IMMUTABLE RETURN 1000 / (x - 19)"}},
	"nested": {kindFunction, "green", []string{
		"(x bigint) RETURNS bigint IMMUTABLE RETURN $scale(x) + 1",
		"(x bigint) RETURNS bigint IMMUTABLE RETURN $scale($scale(x))",
		"(x bigint) RETURNS bigint IMMUTABLE RETURN -x"}},
	"grade": {kindFunction, "blue", []string{
		"(t text) RETURNS int IMMUTABLE RETURN length(t)",
		"(t text) RETURNS int IMMUTABLE RETURN (t::$mood >= '$mood.mid')::int",
		"(t text) RETURNS int IMMUTABLE RETURN length(t) + length('$twin.low'::$twin::text)"}},
	"step": {kindFunction, "green", []string{
		"(s bigint, x bigint) RETURNS bigint IMMUTABLE RETURN s + x",
		"(s bigint, x bigint) RETURNS bigint IMMUTABLE RETURN s + $scale(x)",
		"(s bigint, x bigint) RETURNS bigint IMMUTABLE LANGUAGE sql AS 'SELECT greatest(s, x)'"}},
	"fold": {kindAggregate, "green", []string{"(bigint) (sfunc = $step, stype = bigint, initcond = '0')"}},

	"stock": stored("blue", ", PRIMARY KEY (id)", ""),
	"spare": stored("green", ", PRIMARY KEY (id)", ""),
	"plain": stored("blue", "", ", append_only, partitions = 2"),
	"keyed": stored("green", "", ", append_only, key = 'k', event_id = 'id'"),

	"upcast": queries(kindView, "blue", "",
		"SELECT $plain.id => id, $plain.k => k, $plain.n => n, $plain.tag => tag FROM $plain",
		"SELECT $plain.id => id, $plain.k => k, $plain.n + coalesce($plain.b, 0) => n, $plain.mood::text => tag FROM $plain",
		"SELECT $plain.id => id, $plain.k => k, $plain.n => n, $plain.tag => tag FROM $plain WHERE $nested($plain.a) > 5",
		"SELECT $keyed.id => id, $keyed.k => k, $keyed.n => n, $keyed.tag => tag FROM $keyed",
		"SELECT $plain.id => id, $plain.k => k, $plain.n => n, $plain.tag => tag, $plain.a => a FROM $plain"),
	"shelf": queries(kindView, "green", "",
		"SELECT $spare.id => id, $spare.k => k, $spare.a::int => n FROM $spare",
		"SELECT $stock.id => id, $stock.k => k, $stock.b::int => n FROM $stock WHERE $stock.mood::text <> 'low'",
		"SELECT $upcast.id => id, $upcast.k => k, $upcast.n::int => n FROM $upcast"),

	"clean": queries(kindLiveView, "blue", "",
		"SELECT $upcast.id => id, $upcast.k => k, $upcast.n => n FROM $upcast WHERE $upcast.n % 4 > 0",
		"SELECT $upcast.id => id, $upcast.k => k, $upcast.n => n FROM $upcast WHERE $upcast.tag <> 'low'",
		"SELECT $upcast.id => id, $upcast.k => k, $upcast.n => n, $grade($upcast.tag) => extra FROM $upcast",
		"SELECT $upcast.k => k, $upcast.id => id, $scale($upcast.n::bigint) => n FROM $upcast",
		"SELECT $stock.id => id, $stock.k => k, $stock.n => n FROM $stock"),
	"totals": queries(kindLiveView, "green", "",
		"SELECT $clean.k => k, sum($clean.n)::bigint => n, count(*) => extra FROM $clean GROUP BY 1",
		"SELECT $clean.k => k, sum($clean.n)::bigint => n, count(*) => extra FROM $clean GROUP BY 1 HAVING count(*) > 2",
		"SELECT $clean.k % 2 => k, max($clean.n)::bigint => n, count(*) => extra, min($clean.id) => id FROM $clean GROUP BY 1",
		"SELECT sum($clean.n)::bigint => n, $clean.k => k FROM $clean GROUP BY 2",
		"SELECT $clean.k => k, sum($nested($clean.n::bigint))::bigint => n, avg($clean.n) => extra FROM $clean GROUP BY 1"),
	"grand": queries(kindLiveView, "blue", "",
		"SELECT count(*) => k, sum($totals.n) => n FROM $totals",
		"SELECT count(*) => k, sum(t.$totals.n * b.$balances.n) => n FROM $totals t LEFT JOIN $balances b ON t.$totals.k = b.$balances.k"),
	"balances": queries(kindLiveView, "green", "",
		"SELECT $keyed.k => k, $fold($keyed.n::bigint) => n FROM $keyed GROUP BY 1",
		"SELECT $keyed.k => k, sum($keyed.a::int)::bigint => n FROM $keyed GROUP BY 1",
		"SELECT DISTINCT ON (1) $keyed.k => k, $keyed.n::bigint => n, $keyed.mood => mood FROM $keyed ORDER BY 1, _revision DESC"),
	"moods": queries(kindLiveView, "blue", "",
		"SELECT $upcast.tag::$mood => mood, count(*) => n FROM $upcast GROUP BY 1",
		"SELECT $plain.mood => mood, count(*) => n FROM $plain GROUP BY 1",
		"SELECT $plain.k => k, min($plain.tag::$mood)::text || min($plain.tag::$twin)::text => tag FROM $plain GROUP BY 1",
		"SELECT $stock.tag::$mood => mood, count(*) FILTER (WHERE $stock.tag::$twin > '$twin.mid') => n FROM $stock GROUP BY 1"),
	skippingView: queries(kindLiveView, "green", "WITH (on_fault = 'skip')",
		"SELECT t::$mood => mood, count(*) => n FROM (SELECT DISTINCT ON ($keyed.k) $keyed.tag AS t FROM $keyed ORDER BY $keyed.k, _revision DESC) l GROUP BY 1",
		"SELECT $plain.tag::$mood => mood, sum($plain.a::int::$size) => n FROM $plain GROUP BY 1"),
	"sized": queries(kindLiveView, "blue", "",
		"SELECT $stock.id => id, $stock.k => k, $stock.a::int::$qty => n FROM $stock",
		"SELECT $plain.id => id, $plain.k => k, $plain.b::int::$size => n FROM $plain",
		"SELECT $stock.id => id, $stock.k => k, $stock.qty => n FROM $stock GROUP BY 1, 2, 3"),
	"spots": queries(kindLiveView, "green", "",
		"SELECT $stock.id => id, $stock.spot => spot FROM $stock",
		"SELECT $plain.spot => spot, count(*) => n FROM $plain GROUP BY 1",
		"SELECT $plain.id => id, jsonb_populate_record(NULL::$spot, jsonb_build_object('m', $plain.tag, 'more', 1))::text => tag FROM $plain",
		"SELECT $keyed.id => id, $keyed.spot::text => tag, ($keyed.spot).m => mood FROM $keyed"),
	"whole": queries(kindLiveView, "blue", "",
		"SELECT t.$spare.id => id, to_jsonb(t)::text => tag FROM $spare t",
		"SELECT t.$plain.id => id, t::text => tag FROM $plain t",
		"SELECT t.$shelf.id => id, to_jsonb(t)::text => tag FROM $shelf t",
		"SELECT $spare.id => id, $spare.mood::text => tag, $grade($spare.tag) => n FROM $spare"),
	"joined": queries(kindLiveView, "green", "",
		"SELECT s.$stock.id => id, s.$stock.k => k, sum(p.$plain.n)::bigint => n FROM $stock s JOIN $plain p ON s.$stock.k = p.$plain.k GROUP BY 1, 2",
		"SELECT s.$stock.id => id, s.$stock.k => k, t.$totals.n => n FROM $stock s LEFT JOIN $totals t ON s.$stock.k = t.$totals.k",
		"SELECT $stock.id => id, $stock.k => k, $stock.n::bigint => n FROM $stock WHERE $stock.n NOT IN (SELECT $spare.b::int FROM $spare)"),
	"paired": queries(kindLiveView, "blue", "",
		"SELECT $plain.id => id, $plain.k => k, $plain.n => n FROM $plain UNION ALL SELECT $keyed.id, $keyed.k, $keyed.n FROM $keyed",
		"SELECT c.$clean.id * 10000 + e.$keyed.id => id, c.$clean.k => k, e.$keyed.n => n FROM $clean c JOIN $keyed e ON c.$clean.n = e.$keyed.n"),
	"ranked": queries(kindLiveView, "green", "",
		"SELECT $shelf.id => id, $shelf.k => k, $shelf.n => n FROM $shelf ORDER BY 3, 1 LIMIT 3",
		"SELECT $shelf.id => id, $shelf.k => k, (rank() OVER (PARTITION BY $shelf.k ORDER BY $shelf.n))::int => n FROM $shelf",
		"SELECT min($spare.id) => id, $spare.k => k, count($spare.b)::int => n FROM $spare GROUP BY 2"),
}

// skippingView sets failing rows aside.
const skippingView = "skipping"

// rolesOf lists the objects of some kinds.
func rolesOf(kinds ...string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(blueprints)), func(role string) bool { return !slices.Contains(kinds, blueprints[role].kind) })
}

// appendNeeded adds an object after all that any of its variants uses.
func appendNeeded(roles []string, role string) []string {
	if role == "" || slices.Contains(roles, role) {
		return roles
	}
	roles = appendNeeded(roles, blueprints[role].schema)
	for _, used := range placeholder.FindAllStringSubmatch(strings.Join(blueprints[role].variants, " "), -1) {
		roles = appendNeeded(roles, used[1])
	}
	return append(roles, role)
}
