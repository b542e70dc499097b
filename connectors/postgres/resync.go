package postgres

import (
	"cmp"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

func resyncCall(rel *catalog.Relation) string {
	return "SELECT resync_table(" + sql.Literal(qualified(rel.Schema, rel.Name)) + ");"
}

// resynced finds the table that resync_table names.
func (x *statement) resynced(p *progress) (*table, error) {
	for _, t := range p.tables {
		if t.topic == x.Table.Topic {
			return t, nil
		}
	}
	return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "subscription %q no longer replicates %q", x.Name, x.Table.Name)
}

// accept ends a table's alarm without a copy.
func (x *statement) accept(ctx context.Context, p *progress) error {
	t, err := x.resynced(p)
	if err != nil {
		return err
	}
	t.Alarm, t.Accepted = "", true
	return p.storeTable(ctx, t)
}

// resync has a table copied again. When the source has given its name to another table, it follows that one from now on.
func (x *statement) resync(ctx context.Context, d *definer, p *progress, published []*definition, since lsn) error {
	t, err := x.resynced(p)
	if err != nil {
		return err
	}
	named := func(def *definition) bool {
		return cmp.Or(x.sub.Schema, def.Schema) == x.Table.Schema && def.Name == x.Table.Name
	}
	own := slices.IndexFunc(published, func(def *definition) bool { return def.OID == t.oid })
	if i := slices.IndexFunc(published, named); i >= 0 && (own < 0 || !named(published[own])) {
		for _, oid := range []uint32{t.oid, published[i].OID} {
			if p.tables[oid] == nil {
				continue
			}
			delete(p.tables, oid)
			if err := p.store(ctx, oid, ""); err != nil {
				return err
			}
		}
		return x.addTable(ctx, d, p, published[i], since)
	}
	if own < 0 {
		return errs.SQL(codes.UndefinedTable, "the source no longer publishes table %q", x.Table.Name).WithHint("On the source: ALTER PUBLICATION ... ADD TABLE ...;")
	}
	if !published[own].Readable {
		return d.src.unreadable(published[own])
	}
	t.Ready, t.Partial, t.Accepted, t.Repairs, t.After, t.Copied = false, false, false, false, nil, 0
	t.Stale, t.Resync, t.Estimate = true, true, published[own].Estimate
	x.sub.Copying = append(slices.Clip(x.sub.Copying), x.Table.OID())
	return p.storeTable(ctx, t)
}
