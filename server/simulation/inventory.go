package simulation

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"strings"
)

// inventoryQueries describe the objects of users. A row has an object, or with "member" a column, label, constraint or index of one. They
// run after each definition, so they leave the joins to newInventory.
var inventoryQueries = []string{
	"SELECT 'SCHEMA' AS kind, oid, nspname AS name FROM pg_namespace WHERE nspname ~ '^(blue|green)'",
	`SELECT CASE relkind WHEN 'v' THEN 'VIEW' WHEN 'm' THEN 'MATERIALIZED VIEW' WHEN 'c' THEN 'TYPE' ELSE 'TABLE' END AS kind, oid, relnamespace AS schema,
		relname AS name, reloptions AS options, pg_get_viewdef(oid) AS query FROM pg_class WHERE relnamespace > 16383 AND relkind <> 'i' AND relname !~ 'rejected'`,
	`SELECT CASE typtype WHEN 'e' THEN 'TYPE' ELSE 'DOMAIN' END AS kind, oid, typnamespace AS schema, typname AS name, typnotnull
		FROM pg_type WHERE typnamespace > 16383 AND typtype IN ('e', 'd')`,
	`SELECT CASE prokind WHEN 'a' THEN 'AGGREGATE' ELSE 'FUNCTION' END AS kind, oid, pronamespace AS schema, proname AS name, prosrc, prosqlbody
		FROM pg_proc WHERE pronamespace > 16383`,
	"SELECT attrelid AS oid, attname AS member, attnum, atttypid AS type, attnotnull FROM pg_attribute WHERE attrelid > 16383 AND attnum > 0 AND NOT attisdropped",
	"SELECT enumtypid AS oid, enumlabel AS member, enumsortorder FROM pg_enum",
	`SELECT greatest(conrelid, contypid) AS oid, conname AS member, CASE contype WHEN 'p' THEN 'key' ELSE 'check' END AS role, conkey
		FROM pg_constraint WHERE contype IN ('p', 'c')`,
	"SELECT indrelid AS oid, indexrelid::regclass AS member, 'index' AS role, indkey FROM pg_index WHERE indrelid > 16383 AND NOT indisprimary",
	`SELECT 'PUBLICATION' AS kind, pubname AS name, prrelid AS relation FROM pg_publication p LEFT JOIN pg_publication_rel ON prpubid = p.oid
		WHERE pubname LIKE '` + feedPrefix + "%'",
}

// inventory is the catalog of the pipeline as one session sees it.
type inventory struct {
	// rows are the results of inventoryQueries that concern the pipeline.
	rows []row
	// objects has them by role, and byOID has all but the schemas.
	objects, byOID map[string]*object
	publications   []row
}

// object is an object of the pipeline.
type object struct {
	row
	members []row
}

func readInventory(s *session) (*inventory, error) {
	results, err := s.exec(inventoryQueries...)
	if err != nil {
		return nil, err
	}
	return newInventory(slices.Concat(results...)), nil
}

// inventoryRelation is where a world has the rows of the inventory, by their index.
const inventoryRelation = "inventory"

func (w *world) setInventory(v *inventory) {
	clear(w.of(inventoryRelation))
	for i, r := range v.rows {
		w.of(inventoryRelation)[strconv.Itoa(i)] = r
	}
}

// inventory returns what the last migration saw before its commit.
func (w *world) inventory() *inventory {
	rows := make([]row, len(w.of(inventoryRelation)))
	for i := range rows {
		rows[i] = w.of(inventoryRelation)[strconv.Itoa(i)]
	}
	return newInventory(rows)
}

func newInventory(rows []row) *inventory {
	v, schemas := &inventory{objects: map[string]*object{}, byOID: map[string]*object{}}, map[string]string{}
	for _, r := range rows {
		switch owner := v.byOID[r["oid"]]; {
		case r["kind"] == kindSchema:
			schemas[r["oid"]] = r["name"]
			v.objects[roleOf(r["name"])] = &object{row: r}
		case r["kind"] == "PUBLICATION":
			v.publications = append(v.publications, r)
		case schemas[r["schema"]] != "":
			v.byOID[r["oid"]] = &object{row: r.with("schema", schemas[r["schema"]])}
		case owner != nil:
			owner.members = append(owner.members, r)
		default:
			continue
		}
		v.rows = append(v.rows, r)
	}
	for _, o := range v.byOID {
		if o.member(onlyInTwin) != nil {
			v.objects["twin"] = o
		} else {
			v.objects[roleOf(o.row["name"])] = o
		}
	}
	return v
}

func roleOf(name string) string { return strings.TrimSuffix(name, renameSuffix) }

func renamed(name string) string {
	if role := roleOf(name); role != name {
		return role
	}
	return name + renameSuffix
}

func (o *object) qualifiedName() string {
	return strings.TrimPrefix(o.row["schema"]+"."+o.row["name"], ".")
}

// member returns the member with a role, or nil.
func (o *object) member(role string) row {
	for _, m := range o.members {
		if cmp.Or(m["role"], roleOf(m["member"])) == role {
			return m
		}
	}
	return nil
}

// topic returns the topic of a table or stream.
func (o *object) topic() string {
	_, rest, _ := strings.Cut(o.row["options"], "topic=")
	return rest[:strings.IndexAny(rest, ",}")]
}

// missing is the error for a template that names an object, or a member of one, that does not exist.
type missing struct{ role, member string }

func (m *missing) Error() string { return "there is no " + m.role + " " + m.member }

// errLeftOut says that a statement has no meaning in the present state.
var errLeftOut = errors.New("the statement is left out")

// expand returns the SQL of a template for the object with the role subject. With defines, the members of that object need not exist.
func (v *inventory) expand(template, subject string, defines bool) (sql string, err error) {
	template = strings.NewReplacer("@", "$"+subject, "KIND", blueprints[subject].kind).Replace(template)
	sql = placeholder.ReplaceAllStringFunc(template, func(text string) string {
		parts := placeholder.FindStringSubmatch(text)
		name, failure := v.resolve(parts[1], parts[2], parts[3])
		if failure != nil && defines && parts[1] == subject {
			return parts[2]
		}
		err = cmp.Or(err, failure)
		return name
	})
	return sql, err
}

func (v *inventory) resolve(role, member, suffix string) (string, error) {
	o := v.objects[role]
	if o == nil {
		return "", &missing{role: role}
	}
	name := o.row["name"]
	switch found := o.member(member); {
	case member == "" && suffix == "":
		return o.qualifiedName(), nil
	case member == "":
	case suffix == "?" && found == nil:
		return member, nil
	case suffix == "?":
		return "", errLeftOut
	case found == nil:
		return "", &missing{role, member}
	default:
		name = found["member"]
	}
	if suffix == "~" {
		return renamed(name), nil
	}
	return name, nil
}
