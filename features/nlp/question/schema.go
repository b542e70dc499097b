package question

import "strings"

// Query runs one read-only statement and returns its rows as text, NULL as "".
type Query func(text string, params ...string) ([][]string, error)

// Kind classifies a column by the questions that its values can answer.
type Kind uint8

// The kinds of columns.
const (
	Other Kind = iota
	Number
	Text
	Time
	Bool
)

// Column is a column and the words that name it.
type Column struct {
	Name string // quoted for use in SQL
	Type string
	Kind Kind
	Unit string // in the singular; "" if neither the comment nor the name states a unit
	// Comment is the column's comment in the catalog.
	Comment string
	enum    bool
	bare    string
	words   []string // the stems of its name and of the names in its comment
	said    []name
}

// Table is a relation and the words that name it.
type Table struct {
	Name    string // quoted for use in SQL, and qualified with its schema where needed
	Comment string
	Columns []*Column
	Key     []*Column
	Refs    []*Reference
	view    bool
	bare    string
	words   []string
	said    []name
	// referrers are the foreign keys that reference this table.
	referrers []*Reference
}

// Reference is a foreign key.
type Reference struct {
	From, To *Table
	// Columns are the referencing columns in From, and Targets the referenced columns in To.
	Columns, Targets []*Column
}

// Schema is what questions can be about.
type Schema struct{ Tables []*Table }

const columnsQuery = `SELECT c.oid::text, CASE WHEN pg_catalog.pg_table_is_visible(c.oid) THEN '' ELSE pg_catalog.quote_ident(n.nspname) || '.' END || pg_catalog.quote_ident(c.relname), c.relname,
 c.relkind::text, coalesce(pg_catalog.obj_description(c.oid, 'pg_class'), ''), a.attnum::text, pg_catalog.quote_ident(a.attname), a.attname,
 pg_catalog.format_type(a.atttypid, NULL), coalesce(pg_catalog.col_description(c.oid, a.attnum), ''), y.typcategory::text
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid LEFT JOIN pg_type y ON y.oid = a.atttypid
WHERE c.relkind IN ('r', 'p', 'm', 'v', 'f') AND a.attnum > 0 AND NOT a.attisdropped AND n.nspname NOT IN ('pg_catalog', 'information_schema', 'pg_toast')
 AND pg_catalog.has_schema_privilege(n.oid, 'USAGE') AND pg_catalog.has_table_privilege(c.oid, 'SELECT') ORDER BY c.oid, a.attnum`

const keysQuery = `SELECT conrelid::text, contype::text, confrelid::text, pg_catalog.array_to_string(conkey, ' '), pg_catalog.array_to_string(confkey, ' ')
FROM pg_constraint WHERE contype IN ('p', 'f') ORDER BY oid`

// Load reads the schema from the system catalogs.
func Load(query Query) (*Schema, error) {
	rows, err := query(columnsQuery)
	if err != nil {
		return nil, err
	}
	s := &Schema{}
	tables, columns := map[string]*Table{}, map[string]*Column{}
	for _, r := range rows {
		if strings.HasSuffix(r[2], "__rejected") {
			continue // the rejected records of another table
		}
		t := tables[r[0]]
		if t == nil {
			t = &Table{Name: r[1], Comment: r[4], bare: r[2], view: r[3] == "m" || r[3] == "v"}
			tables[r[0]] = t
			s.Tables = append(s.Tables, t)
		}
		c := &Column{Name: r[6], Type: r[8], Kind: kindOf(r[8]), Comment: r[9], bare: r[7]}
		if r[10] == "E" || r[10] == "S" { // an enum, or a string type such as a domain over text
			c.Kind, c.enum = Text, r[10] == "E"
		}
		t.Columns = append(t.Columns, c)
		columns[r[0]+"."+r[5]] = c
	}
	if rows, err = query(keysQuery); err != nil {
		return nil, err
	}
	for _, r := range rows {
		t := tables[r[0]]
		if t == nil {
			continue
		}
		var own, other []*Column
		for _, n := range strings.Fields(r[3]) {
			own = append(own, columns[r[0]+"."+n])
		}
		for _, n := range strings.Fields(r[4]) {
			other = append(other, columns[r[2]+"."+n])
		}
		if r[1] == "p" {
			t.Key = own
		} else if to := tables[r[2]]; to != nil {
			ref := &Reference{From: t, To: to, Columns: own, Targets: other}
			t.Refs = append(t.Refs, ref)
			to.referrers = append(to.referrers, ref)
		}
	}
	return s, nil
}

func kindOf(typ string) Kind {
	switch {
	case strings.HasSuffix(typ, "]"):
		return Other
	case strings.HasPrefix(typ, "timestamp"), typ == "date":
		return Time
	case strings.HasPrefix(typ, "character"), typ == "text", typ == "bpchar", typ == "name", typ == `"char"`:
		return Text
	case typ == "boolean":
		return Bool
	}
	switch typ {
	case "smallint", "integer", "bigint", "numeric", "real", "double precision":
		return Number
	}
	return Other
}

// Describe returns a description of the table for a language model: its columns, comments and foreign keys, but no
// rows.
func (t *Table) Describe() string {
	var b strings.Builder
	b.WriteString("TABLE " + t.Name + formatComment(t.Comment) + "\n")
	for _, c := range t.Columns {
		b.WriteString("  " + c.Name + " " + c.Type + formatComment(c.Comment) + "\n")
	}
	for _, r := range t.Refs {
		b.WriteString("  JOIN ON " + r.formatJoin(t.Name, r.To.Name) + "\n")
	}
	return b.String()
}

func formatComment(comment string) string {
	if comment == "" {
		return ""
	}
	return " -- " + strings.Join(strings.Fields(comment), " ")
}
