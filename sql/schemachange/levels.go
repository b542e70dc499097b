package schemachange

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/views/catalog"
)

// checkLevel refuses a record that a member of the cluster with an earlier release could not read.
// Every stored definition passes it. A level numbers the formats that a release knows, and a cluster has the lowest level of its members.
func (d *definer) checkLevel(r *catalog.Record) error {
	level := log.LevelOf(d.s.db.o.Log)
	if level >= log.Level || r.Dropped || catalog.IsTemporary(r.ID) {
		return nil
	}
	if need := needOf(d.s.snapshot(), r); need.Level > level {
		return notUpgraded(need.What)
	}
	return nil
}

func notUpgraded(what string) error {
	return errs.SQL(codes.FeatureNotSupported, "%s is not supported until all members of the cluster are upgraded", what)
}

// needOf returns the level that a record needs for its types, its options and the functions of its texts.
func needOf(snap *catalog.Snapshot, r *catalog.Record) (need bind.Need) {
	var texts []bind.Text
	switch {
	case r.Namespace != nil:
		if was := snap.NamespaceByID(r.ID); was != nil && was.Name != r.Namespace.Name {
			need = bind.Need{Level: log.LevelExact, What: "renaming a schema"}
		}
	case r.Database != nil && r.Database.WithoutPublic:
		need = bind.Need{Level: log.LevelExact, What: "dropping or renaming the schema public"}
	case r.Type != nil && r.Type.IsComposite():
		for _, f := range r.Type.Fields {
			need.Raise(bind.NeedOfType(f.Type.OID))
		}
		if r.Type.Type().HasAddedField() {
			need.Raise(bind.Need{Level: log.LevelExact, What: "a new attribute of a type in use"})
		}
	case r.Type != nil && r.Type.Domain != nil:
		need = bind.NeedOfType(r.Type.Domain.Base.OID)
		_, texts = bind.DomainTexts(r.Type, snap.Enums())
	case r.Publication != nil:
		need = ddl.NeedOfPublicationOptions(r.Publication.Options)
		for _, s := range r.Publication.Selections {
			need.Raise(bind.NeedOfSQL(s.Where))
		}
	case r.Relation != nil:
		need = needOfRelation(r.Relation)
		_, texts = bind.Texts(r.Relation)
	}
	for _, t := range texts {
		need.Raise(bind.NeedOfSQL(*t.SQL))
		for _, reach := range pinnedBy(snap, t) {
			need.Raise(reach.Need)
		}
	}
	return need
}

func needOfRelation(rel *catalog.Relation) bind.Need {
	need := ddl.NeedOfRelationOptions(rel.Options)
	if rel.InheritedOID != 0 {
		need.Raise(bind.Need{Level: log.LevelExact, What: "rewriting a relation whose row type a function uses"})
	}
	for i := range rel.Columns {
		need.Raise(bind.NeedOfType(rel.Columns[i].Type.OID))
	}
	return need
}
