package catalog

import (
	"maps"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
)

// DatabaseName is the database that every data directory has. Its objects name no database.
const DatabaseName = "miracledb"

// OwnExtension is the extension that every database has. Raw topics belong to it.
const OwnExtension = "miracledb"

// DatabaseID is its OID.
const DatabaseID delta.RelationID = 5

// Database is a catalog of its own over the one log: schemas and relations of two databases do not see each other.
type Database struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	// Settings are those that its sessions begin with.
	Settings map[string]string `json:"settings,omitempty"`
	// Ctype is "C" or "POSIX" if only ASCII letters have a case there; "": all letters of Unicode have.
	Ctype string `json:"ctype,omitempty"`
	// Extensions are those that CREATE EXTENSION has named. Their functions exist without it.
	Extensions []string `json:"extensions,omitempty"`
	Access
}

// Databases lists all databases by id.
func (s *Snapshot) Databases() []*Database {
	out := append([]*Database{{ID: DatabaseID, Name: DatabaseName}}, slices.Collect(maps.Values(s.databases))...)
	if own := s.databases[DatabaseID]; own != nil { // it has been altered
		out = out[1:]
	}
	slices.SortFunc(out, func(a, b *Database) int { return int(int64(a.ID) - int64(b.ID)) })
	return out
}

// Database finds a database by its name.
func (s *Snapshot) Database(name string) (*Database, bool) {
	for _, d := range s.Databases() {
		if d.Name == name {
			return d, true
		}
	}
	return nil, false
}

// DatabaseByID finds a database by its id.
func (s *Snapshot) DatabaseByID(id delta.RelationID) (*Database, bool) {
	for _, d := range s.Databases() {
		if d.ID == id {
			return d, true
		}
	}
	return nil, false
}

// scopes are the snapshots of single databases that were made of one snapshot.
type scopes struct {
	sync.Mutex
	made    map[delta.RelationID]*Snapshot
	derived sync.Map // see Derived
}

// In returns the snapshot as sessions of a database see it: names mean that database's objects, and lists have no others. Ids lead to all. Each call
// for the same database gives the same snapshot.
func (s *Snapshot) In(database delta.RelationID) *Snapshot {
	if s.scoped && s.database == within(database) || len(s.databases) == 0 && database == DatabaseID {
		return s
	}
	s.scopes.Lock()
	defer s.scopes.Unlock()
	if have := s.scopes.made[database]; have != nil {
		return have
	}
	one := *s
	one.scoped, one.database, one.scopes = true, within(database), &scopes{}
	if s.scopes.made == nil {
		s.scopes.made = map[delta.RelationID]*Snapshot{}
	}
	s.scopes.made[database] = &one
	return &one
}

// Within is what objects of a database note: nothing for the first one.
func (s *Snapshot) Within() delta.RelationID { return s.database }

func within(database delta.RelationID) delta.RelationID {
	if database == DatabaseID {
		return 0
	}
	return database
}

// shared reports whether all databases have a schema.
func shared(schema string) bool { return schema == "pg_catalog" || schema == "information_schema" }

// key is what a relation is found by.
func (r *Relation) key() name { return nameIn(r.Database, r.Schema, r.Name) }

func (n *Namespace) key() name { return nameIn(n.Database, n.Name, "") }

func nameIn(database delta.RelationID, schema, relation string) name {
	if shared(schema) || relation == "" && schema == "public" {
		database = 0
	}
	return name{database, schema, relation}
}
