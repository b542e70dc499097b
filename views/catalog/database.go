package catalog

import (
	"maps"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
)

// DatabaseName is the default database, which every data directory has. Its objects have 0 as their database id.
const DatabaseName = "miracledb"

// OwnExtension is the extension that every database has. Raw topics belong to it.
const OwnExtension = "miracledb"

// DatabaseID is the OID of the database DatabaseName.
const DatabaseID delta.RelationID = 5

// Database is a separate scope of names over the shared log: the schemas and relations of one database are invisible in another.
type Database struct {
	ID   delta.RelationID `json:"id"`
	Name string           `json:"name"`
	// Settings are the settings with which its sessions begin.
	Settings map[string]string `json:"settings,omitempty"`
	// Ctype is "C" or "POSIX" if only ASCII letters have upper and lower case in the database. If it is empty, all Unicode letters do.
	Ctype string `json:"ctype,omitempty"`
	// Extensions are the extensions that CREATE EXTENSION has named. Their functions exist even without that statement.
	Extensions []string `json:"extensions,omitempty"`
	// WithoutPublic says that it has dropped or renamed the built-in schema public. It may have a schema of its own under that name.
	WithoutPublic bool `json:"without_public,omitempty"`
	Access
}

// Databases lists all databases by id.
func (s *Snapshot) Databases() []*Database {
	out := append([]*Database{{ID: DatabaseID, Name: DatabaseName}}, slices.Collect(maps.Values(s.databases))...)
	if own := s.databases[DatabaseID]; own != nil { // the default database has been altered, so it has a record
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

// derivedCache caches what is derived from one snapshot: the results of In and of Derived.
type derivedCache struct {
	sync.Mutex
	byDatabase map[delta.RelationID]*Snapshot
	derived    sync.Map // see Derived
}

// In returns the snapshot as the sessions of a database see it. Names resolve to that database's objects, and lists contain no others, but
// ids still find the objects of all databases. Each call for the same database returns the same snapshot.
func (s *Snapshot) In(database delta.RelationID) *Snapshot {
	alreadyScoped := s.scoped && s.database == storedDatabaseID(database)
	isOnlyDatabase := len(s.databases) == 0 && database == DatabaseID
	if alreadyScoped || isOnlyDatabase {
		return s
	}
	s.cache.Lock()
	defer s.cache.Unlock()
	if have := s.cache.byDatabase[database]; have != nil {
		return have
	}
	one := *s
	one.scoped, one.database, one.cache = true, storedDatabaseID(database), &derivedCache{}
	if s.cache.byDatabase == nil {
		s.cache.byDatabase = map[delta.RelationID]*Snapshot{}
	}
	s.cache.byDatabase[database] = &one
	return &one
}

// Within returns the database id that the objects of the snapshot's database record. It is 0 for the default database.
func (s *Snapshot) Within() delta.RelationID { return s.database }

func storedDatabaseID(database delta.RelationID) delta.RelationID {
	if database == DatabaseID {
		return 0
	}
	return database
}

// isSharedSchema reports whether a schema is common to all databases.
func isSharedSchema(schema string) bool {
	return schema == "pg_catalog" || schema == "information_schema"
}

// key returns the name under which the snapshot indexes the relation.
func (r *Relation) key() qualifiedName { return nameIn(r.Database, r.Schema, r.Name) }

// nameIn returns the key of a relation, or of a schema if relation is empty. All databases share the system schemas.
func nameIn(database delta.RelationID, schema, relation string) qualifiedName {
	if isSharedSchema(schema) {
		database = 0
	}
	return qualifiedName{database, schema, relation}
}
