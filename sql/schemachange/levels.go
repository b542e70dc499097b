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
	if need := NeedOf(d.s.snapshot(), r); need.Level > level {
		return notUpgraded(need.What)
	}
	return nil
}

func notUpgraded(what string) error {
	return errs.SQL(codes.FeatureNotSupported, "%s is not supported until all members of the cluster are upgraded", what)
}

// NeedOf returns the level that a record needs for its kind, its types, its options and the functions of its texts.
func NeedOf(snap *catalog.Snapshot, r *catalog.Record) (need bind.Need) {
	var texts []bind.Text
	switch {
	case r.Routine != nil:
		need = bind.Need{Level: log.LevelChecked, What: "a function"}
	case r.Type != nil && r.Type.IsComposite():
		need = bind.Need{Level: log.LevelChecked, What: "a composite type"}
		for _, f := range r.Type.Fields {
			need.Raise(bind.NeedOfType(f.Type.OID))
		}
	case r.Type != nil && r.Type.Domain != nil:
		need = bind.NeedOfType(r.Type.Domain.Base.OID)
		_, texts = bind.DomainTexts(r.Type, snap.Enums())
	case r.Publication != nil:
		need = ddl.NeedOfPublicationOptions(r.Publication.Options)
		for _, s := range r.Publication.Selections {
			need.Raise(bind.Need{Level: log.LevelChecked, What: "a publication with a row filter or a column list"})
			need.Raise(bind.NeedOfSQL(s.Where))
		}
	case r.Relation != nil:
		need = needOfRelation(r.Relation)
		_, texts = bind.Texts(r.Relation)
	}
	for _, t := range texts {
		need.Raise(t.Need(snap))
		for _, reach := range pinnedBy(snap, t) {
			need.Raise(reach.Need)
		}
	}
	return need
}

func needOfRelation(rel *catalog.Relation) bind.Need {
	need := ddl.NeedOfRelationOptions(rel.Options)
	if rel.Kind == catalog.MaterializedView && rel.DeclaredShardKey() >= 0 {
		need.Raise(bind.Need{Level: log.LevelOwnSettings, What: "a materialized view with a shard_key"})
	}
	if len(rel.Triggers) > 0 {
		need.Raise(bind.Need{Level: log.LevelChecked, What: "a trigger"})
	}
	for i := range rel.Columns {
		need.Raise(bind.NeedOfType(rel.Columns[i].Type.OID))
	}
	return need
}
