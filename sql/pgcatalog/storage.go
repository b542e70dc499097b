package pgcatalog

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// storageColumns defines miracledb_storage in the form of columns.txt.
const storageColumns = `9060 pg_catalog.miracledb_storage v
 schema name
 name text
 kind text
 total_bytes bigint
 store_bytes bigint
 log_bytes bigint
 held_bytes bigint
 held_by text
`

// Stored is one user of the disk: a relation, or else what Kind and Name say.
type Stored struct {
	Relation   *catalog.Relation
	Kind, Name string
	// Store and Log are the bytes in the stores and in the log. Held is the part of Log that is kept only because HeldBy needs it.
	Store, Log, Held int64
	HeldBy           string
}

// Storage is a Session that knows what uses the disk.
type Storage interface {
	// Storage also reports whether the role may see the status of the whole server.
	Storage() (_ []Stored, monitors bool)
}

// miracledbStorage shows all rows to a role that monitors the server. Other roles see only the relations that they may read, without held_by.
func miracledbStorage(c *scan) {
	s, ok := c.session.(Storage)
	if !ok {
		return
	}
	all, monitors := s.Storage()
	for _, u := range all {
		rel := u.Relation
		if !monitors && (rel == nil || !c.showsView(rel)) {
			continue
		}
		f := fields{"schema": row.Null, "name": text(u.Name), "kind": text(u.Kind), "held_by": row.Null,
			"total_bytes": num(u.Store + u.Log), "store_bytes": num(u.Store), "log_bytes": num(u.Log), "held_bytes": num(u.Held)}
		if rel != nil {
			f["schema"], f["name"], f["kind"] = text(rel.Schema), text(rel.Name), text(string(rel.Kind))
		}
		if monitors {
			f["held_by"] = some(u.HeldBy)
		}
		c.add(f)
	}
}
