package postgres

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/miracledb/miracledb/sql"
)

// column is a replicated column as the source defines it.
type column struct {
	// Number is its attnum, which a rename keeps. The stream does not have it.
	Number  int16  `json:"number"`
	Name    string `json:"name"`
	Type    uint32 `json:"type"`
	Mod     int32  `json:"mod"`
	NotNull bool   `json:"not_null,omitempty"`
	// Collation is its attcollation, which the stream does not have either. An earlier release has stored 0.
	Collation uint32 `json:"collation,omitempty"`
	// identity is set by the stream for the columns of the replica identity.
	identity bool
}

func (c column) quoted() string { return sql.Quote(c.Name) }

// sameShape reports whether two lists of columns have the same names and types.
func sameShape(a, b []column) bool {
	return slices.EqualFunc(a, b, func(x, y column) bool { return x.Name == y.Name && x.Type == y.Type && x.Mod == y.Mod })
}

// numbered returns the index of the column with a number, or -1.
func numbered(columns []column, number int16) int {
	return slices.IndexFunc(columns, func(c column) bool { return c.Number == number })
}

// attribute is a row of the source's pg_attribute.
type attribute struct {
	column
	Dropped, Published, Generated bool
	// Serial is set for serial and identity columns.
	Serial bool
	// Expression is the default, or what generates the column.
	Expression string
	// Inputs are the attributes that a generated column reads. Collated says that it orders text or maps its case by other rules than are used here.
	Inputs   []int16
	Collated bool
	// Formula is the OID of the expression, which a rename keeps.
	Formula uint32
	// Missing is an array of one element: the value of the rows that are older than the column.
	Missing *string
}

// definition is a table as the source's catalog has it at one moment.
type definition struct {
	OID                              uint32
	Schema, Name                     string
	Partitioned, Published, Readable bool
	// Filter is the publications' row filter; "" passes all rows.
	Filter string
	// Attributes has all attributes by number, dropped ones too.
	Attributes []attribute
	// Key is the primary key, or else the index of the replica identity; nil when there is none, or it is not published whole.
	Key         []int16
	Estimate    int64
	Fingerprint string
	storage
	// Inherited says that other tables inherit from it.
	Inherited bool
	// Identity is nil unless the table is partitioned. It has the attributes that are in the replica identity of every partition: the stream
	// announces the root's identity, but sends the partition's.
	Identity []int16
	// Forms changes when the text form of a composite value does.
	Forms    string
	Coverage *coverage
}

// storage tells a rewrite of values from other changes. ALTER COLUMN ... TYPE ... USING changes both fields, also when the type stays.
// TRUNCATE and VACUUM FULL change the file, and a rename changes the versions.
type storage struct {
	File uint32 `json:"file"`
	// Versions is a hash of the transactions that wrote the table's rows of pg_attribute.
	Versions string `json:"versions"`
}

const versionsSQL = `(SELECT hashtextextended(array_agg(xmin ORDER BY attnum)::text, 0)::text FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0)`

// typesSQL has the composite attributes and the labels of the types that table c uses, however deeply.
const typesSQL = `(WITH RECURSIVE used (oid) AS (SELECT atttypid FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND atttypid >= 16384
		UNION SELECT unnest(ARRAY[typelem, typbasetype] || array(SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid AND attnum > 0)) FROM used JOIN pg_type USING (oid))
	SELECT (SELECT array_agg((attrelid, attnum, attisdropped) ORDER BY attrelid, attnum)::text FROM used JOIN pg_type USING (oid)
			JOIN pg_attribute ON attrelid = typrelid AND attnum > 0) AS fields,
		(SELECT array_agg((e.oid, enumlabel) ORDER BY e.oid)::text FROM used JOIN pg_enum e ON enumtypid = used.oid) AS labels)`

// identitySQL is the Identity of table c.
const identitySQL = `CASE WHEN c.relkind = 'p' THEN array(SELECT attnum FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND NOT EXISTS (
	SELECT FROM ` + partitionsSQL + ` l JOIN pg_index ON indrelid = l.oid AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
	WHERE l.relkind = 'r' AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = l.oid AND attname = a.attname AND attnum = ANY((indkey::int2[])[0:indnkeyatts - 1])))
	ORDER BY attnum) END`

// fingerprintSQL changes when the columns, their types, the key, the storage or the coverage of table c do.
const fingerprintSQL = `hashtextextended(concat(c.relfilenode, ` + versionsSQL + `, ` + identitySQL + `, (SELECT concat(fields, labels) FROM ` + typesSQL + ` t),
	(SELECT array_agg(name ORDER BY name) FROM ` + membershipsSQL + ` m), (SELECT array_agg((oid, relfilenode, link) ORDER BY oid) FROM ` + partitionsSQL + ` l),
	(SELECT array_agg(oid ORDER BY oid) FROM pg_attrdef WHERE adrelid = c.oid),
	(SELECT array_agg((attname, atttypid, atttypmod, attnotnull) ORDER BY attnum) FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0),
	(SELECT array_agg(indkey::text ORDER BY indexrelid) FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident))), 0)::text`

// collatedSQL is the Collated of the expression adbin. It lists what is known to be computed alike here: text is ordered by code points, and
// its case and character classes are those of the C library's Unicode locales outside Turkish. The builtin C.UTF-8 has other classes.
const collatedSQL = `EXISTS (SELECT FROM regexp_matches(adbin::text, '(?:funcid (\d+)|minmaxtype|ROWCOMPAREEXPR)[^{]*:inputcollids? \D*([1-9]\d*)', 'g') m
	LEFT JOIN pg_proc f ON f.oid = m[1]::oid JOIN pg_collation l ON l.oid = m[2]::oid JOIN pg_database d ON datname = current_database(),
	LATERAL (SELECT datlocprovider, datcollate, datctype, to_jsonb(d) ->> 'datlocale' WHERE collprovider = 'd'
		UNION ALL SELECT collprovider, collcollate, collctype, to_jsonb(l) ->> 'colllocale' WHERE collprovider <> 'd') k (provider, sorts, ctype, builtin),
	LATERAL (SELECT provider = 'c' AND ctype ~* '\.utf-?8' AND ctype !~ '^(tr|az|crh|ku|tt)_') u (unicode)
	WHERE NOT collisdeterministic OR CASE
		WHEN f.oid IS NULL OR proname ~ '^(text_|bpchar|name)(lt|le|gt|ge)$|^bt(text|name)cmp$' THEN provider = 'b' OR provider = 'c' AND sorts ~ '^(C|POSIX)($|\.)'
		WHEN proname ~ 'regex|^initcap$' OR prosrc ~ 'regex' OR proname = 'substring' AND pronargs = 3 AND proargtypes[1] = 'text'::regtype THEN unicode
		WHEN proname ~ '^(upper|lower|casefold)$|ic(like|nlike)' THEN unicode OR provider = 'b' AND builtin = 'C.UTF-8'
		ELSE true END IS NOT TRUE)`

// describeSQL describes table $2, or with 0 the tables of publications $1. A partition is left out when another publication has its root.
const describeSQL = `
WITH published AS (
	SELECT c.oid, min(p.attnames) AS names,
		CASE WHEN bool_and(p.rowfilter IS NOT NULL) THEN string_agg('(' || p.rowfilter || ')', ' OR ') END AS filter
	FROM pg_publication_tables p JOIN pg_namespace n ON n.nspname = p.schemaname JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = p.tablename
	WHERE p.pubname = ANY($1) AND $2::oid IN (0, c.oid) GROUP BY c.oid)
SELECT json_build_object('oid', c.oid::int8, 'schema', n.nspname, 'name', c.relname, 'partitioned', c.relkind = 'p',
	'published', p.oid IS NOT NULL, 'filter', p.filter, 'file', c.relfilenode::int8, 'versions', ` + versionsSQL + `, 'fingerprint', ` + fingerprintSQL + `,
	'identity', ` + identitySQL + `, 'coverage', ` + coverageSQL + `,
	'forms', (SELECT hashtextextended(coalesce(fields || coalesce(labels, ''), ''), 0)::text FROM ` + typesSQL + ` t),
	'inherited', c.relkind = 'r' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid),
	'readable', has_schema_privilege(n.oid, 'USAGE') AND NOT row_security_active(c.oid) AND NOT EXISTS (SELECT FROM pg_attribute
		WHERE attrelid = c.oid AND attnum > 0 AND attname = ANY(p.names) AND NOT has_column_privilege(c.oid, attnum, 'SELECT')),
	'estimate', greatest(c.reltuples::int8, pg_stat_get_live_tuples(c.oid)),
	'key', (SELECT array(SELECT k FROM unnest(indkey::int2[]) WITH ORDINALITY u (k, n) WHERE n <= indnkeyatts ORDER BY n) FROM pg_index
		WHERE indrelid = c.oid AND indimmediate AND (indisprimary OR indisreplident) ORDER BY indisprimary DESC LIMIT 1),
	'attributes', (SELECT json_agg(json_build_object('number', attnum, 'name', attname, 'type', atttypid::int8, 'mod', atttypmod,
			'collation', attcollation::int8, 'not_null', attnotnull, 'dropped', attisdropped, 'generated', attgenerated <> '', 'expression', pg_get_expr(adbin, adrelid), 'formula', pg_attrdef.oid::int8,
			'serial', attidentity <> '' OR pg_get_expr(adbin, adrelid) LIKE 'nextval(%',
			'inputs', array(SELECT refobjsubid FROM pg_depend WHERE classid = 'pg_attrdef'::regclass AND objid = pg_attrdef.oid AND refobjid = c.oid AND refobjsubid > 0),
			'collated', attgenerated <> '' AND ` + collatedSQL + `,
			'missing', CASE WHEN atthasmissing THEN attmissingval::text END,
			'published', NOT attisdropped AND attname = ANY(p.names) AND (attgenerated = '' OR current_setting('server_version_num')::int >= 180000))
		ORDER BY attnum) FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum WHERE attrelid = c.oid AND attnum > 0))
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN published p ON p.oid = c.oid
WHERE c.oid IN (SELECT $2 UNION SELECT oid FROM published)
	AND NOT EXISTS (SELECT FROM pg_partition_ancestors(c.oid) a JOIN published root ON root.oid = a.relid WHERE a.relid <> c.oid)
ORDER BY c.oid`

// allTables makes describe give every table of the subscription's publications.
const allTables = 0

// describe reads the definition of one table, or of allTables. A dropped table has none.
func (s *source) describe(ctx context.Context, oid uint32) ([]*definition, error) {
	rows, _ := s.Query(ctx, describeSQL, s.sub.Publications, oid) // CollectRows has the error
	defs, err := pgx.CollectRows(rows, pgx.RowToAddrOf[definition])
	for _, d := range defs {
		if s.isMiracleDB() {
			d.trustStream()
		}
		if d.Published && slices.ContainsFunc(d.Key, func(n int16) bool { return !d.Attributes[n-1].Published }) {
			d.Key = nil
		}
	}
	return defs, err
}

// fingerprints returns the current Fingerprint of those tables that exist.
func (s *source) fingerprints(ctx context.Context, oids ...uint32) (found map[uint32]string, err error) {
	err = s.QueryRow(ctx, `SELECT coalesce(json_object_agg(oid, `+fingerprintSQL+`), '{}') FROM pg_class c WHERE oid = ANY($2)`, s.sub.Publications, oids).Scan(&found)
	return found, err
}

// columns lists the published columns.
func (d *definition) columns() (out []column) {
	for _, a := range d.Attributes {
		if a.Published {
			out = append(out, a.column)
		}
	}
	return out
}

// listed reports whether a column list leaves columns out.
func (d *definition) listed() bool {
	return slices.ContainsFunc(d.Attributes, func(a attribute) bool { return !a.Published && !a.Dropped && !a.Generated })
}

// from names the table in a query, without the tables that inherit from it.
func (d *definition) from() string {
	if d.Partitioned {
		return qualified(d.Schema, d.Name)
	}
	return "ONLY " + qualified(d.Schema, d.Name)
}

// names lists columns for SQL.
func (d *definition) names(numbers []int16) string {
	return list(numbers, func(n int16) string { return d.Attributes[n-1].quoted() })
}

// sourceType is a row of the source's pg_type.
type sourceType struct {
	OID uint32
	// Text is how the source's SQL writes the type with its modifier; "" when the type was dropped.
	Schema, Name, Text string
	Enum               bool
	Labels             []label
	// Element is set for an array, Base for a domain.
	Element, Base uint32
	BaseMod       int32
	// Rules are a domain's default and constraints, as clauses of ALTER DOMAIN.
	Rules []string
	// Attributes are the names in a composite type.
	Attributes []string
	// Compared says that the source has = or < for the type.
	Compared bool
}

func (s *source) describeType(ctx context.Context, oid uint32, mod int32) (t sourceType, err error) {
	err = s.QueryRow(ctx, `SELECT coalesce((SELECT json_build_object('oid', t.oid::int8, 'schema', nspname, 'name', typname, 'text', format_type(t.oid, $2),
		'enum', typtype = 'e', 'labels', array(SELECT json_build_object('oid', oid::int8, 'name', enumlabel) FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder),
		'element', (SELECT e.oid::int8 FROM pg_type e WHERE e.oid = t.typelem AND e.typarray = t.oid), 'base', typbasetype::int8, 'basemod', typtypmod,
		'attributes', array(SELECT attname FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0 AND NOT attisdropped ORDER BY attnum),
		'compared', typtype <> 'b' OR EXISTS (SELECT FROM pg_operator WHERE oprname IN ('=', '<') AND (oprleft = t.oid
			OR oprleft IN (SELECT casttarget FROM pg_cast WHERE castsource = t.oid AND castcontext = 'i'))),
		'rules', array(SELECT 'SET NOT NULL' WHERE typnotnull
			UNION ALL SELECT 'SET DEFAULT ' || pg_get_expr(typdefaultbin, 0) WHERE typdefaultbin IS NOT NULL
			UNION ALL SELECT format('ADD CONSTRAINT %I %s', conname, pg_get_constraintdef(oid)) FROM pg_constraint
				WHERE contypid = t.oid AND contype = 'c' AND convalidated))
		FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace WHERE t.oid = $1), '{}')`, oid, mod).Scan(&t)
	return t, err
}

// currentNames returns a table and its attributes as a query must name them now. A dropped table is "", a dropped attribute NULL.
func (s *source) currentNames(ctx context.Context, oid uint32) (from string, names []string, err error) {
	err = s.QueryRow(ctx, `SELECT coalesce((SELECT concat(CASE relkind WHEN 'r' THEN 'ONLY ' END, oid::regclass) FROM pg_class WHERE oid = $1), ''),
		array(SELECT CASE WHEN attisdropped THEN 'NULL' ELSE quote_ident(attname) END FROM pg_attribute WHERE attrelid = $1 AND attnum > 0 ORDER BY attnum)`, oid).
		Scan(&from, &names)
	return from, names, err
}
