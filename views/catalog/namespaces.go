package catalog

import (
	"cmp"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// PublicSchema is the schema with which every database begins. Raw topics have it as their schema, even while it does not exist.
const PublicSchema = "public"

// builtinPublic is the key of the schema PublicID. All databases share its definition, but each has its own objects in it. No database has
// the id PublicID.
var builtinPublic = qualifiedName{database: PublicID, schema: PublicSchema}

func (n *Namespace) key() qualifiedName {
	if n.ID == PublicID {
		return builtinPublic
	}
	return nameIn(n.Database, n.Name, "")
}

// applyNamespace applies the record of a schema to s, which must be the caller's own copy. The objects of a renamed schema have records of
// their own.
func (s *Snapshot) applyNamespace(r *Record) {
	if was := s.NamespaceByID(r.ID); was != nil {
		delete(s.namespaces, was.key())
	}
	if !r.Dropped {
		s.namespaces[r.Namespace.key()] = r.Namespace.withBuiltinPrivileges()
	}
}

// Namespaces lists the schemas in the order of their ids.
func (s *Snapshot) Namespaces() []*Namespace {
	list := slices.SortedFunc(maps.Values(s.namespaces), func(a, b *Namespace) int { return cmp.Compare(a.ID, b.ID) })
	if s.scoped {
		list = slices.DeleteFunc(list, func(n *Namespace) bool { return s.namespaceIn(s.database, n.Name) != n })
	}
	return list
}

// Namespace finds a schema.
func (s *Snapshot) Namespace(name string) (*Namespace, bool) {
	n := s.namespaceIn(s.database, name)
	return n, n != nil
}

// namespaceIn returns a schema of any database, or nil.
func (s *Snapshot) namespaceIn(database delta.RelationID, name string) *Namespace {
	if n := s.namespaces[nameIn(database, name, "")]; n != nil || name != PublicSchema {
		return n
	}
	if d := s.databases[cmp.Or(database, DatabaseID)]; d != nil && d.WithoutPublic {
		return nil
	}
	return s.namespaces[builtinPublic]
}

// NamespaceByID returns a schema, or nil.
func (s *Snapshot) NamespaceByID(id delta.RelationID) *Namespace {
	for _, n := range s.namespaces {
		if n.ID == id {
			return n
		}
	}
	return nil
}

// SchemaOfExtension returns the schema that an extension of Database.Extensions is shown in, and dropped with.
func SchemaOfExtension(extension string) string {
	if extension == "plpgsql" || extension == "pg_stat_statements" {
		return "pg_catalog"
	}
	return PublicSchema
}
