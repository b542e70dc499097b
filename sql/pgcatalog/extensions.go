package pgcatalog

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// extensions are PostgreSQL's extensions whose functions are built in. Their OIDs follow extensionOID.
var extensions = []struct{ name, version string }{{"plpgsql", "1.0"}, {"uuid-ossp", "1.1"}, {"pgcrypto", "1.3"}, {"unaccent", "1.1"},
	{"pg_stat_statements", "1.10"}}

// pgExtension lists the extensions that were created, and the server's own, to which the log's foreign server belongs. pg_dump leaves out
// the members of an extension. It leaves out these extensions too, because their low OIDs mark them as built in.
func pgExtension(c *scan) {
	c.add(fields{"oid": num(extensionOID), "extname": text(catalog.OwnExtension), "extowner": num(ownerOID), "extnamespace": num(catalogOID),
		"extversion": text("1")})
	for i, e := range extensions {
		schema := num(catalogOID)
		if ns, exists := c.snapshot.Namespace(catalog.SchemaOfExtension(e.name)); exists {
			schema = num(ns.ID)
		}
		if c.created(e.name) {
			c.add(fields{"oid": num(extensionOID + 1 + i), "extname": text(e.name), "extowner": num(ownerOID), "extnamespace": schema, "extversion": text(e.version)})
		}
	}
}

func pgAvailableExtensions(c *scan) {
	c.add(fields{"name": text(catalog.OwnExtension), "default_version": text("1"), "installed_version": text("1")})
	for _, e := range extensions {
		f := fields{"name": text(e.name), "default_version": text(e.version)}
		if c.created(e.name) {
			f["installed_version"] = text(e.version)
		}
		if expr.IsExtension(e.name) {
			c.add(f)
		}
	}
}

func (c *scan) created(extension string) bool {
	d := c.snapshot.OwnDatabase()
	return extension == "plpgsql" || d != nil && slices.Contains(d.Extensions, extension)
}
