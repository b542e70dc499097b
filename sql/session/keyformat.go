package session

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// SettleKeys gives a table the key_format binary, because a producer is about to write such a key (ingest.Decoded.HasBinaryKey). It does
// nothing if the table has been redefined, and the caller then decodes its records again.
func (d *Database) SettleKeys(ctx context.Context, table *catalog.Relation) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	s.database = cmp.Or(table.Database, catalog.DatabaseID)
	list, err := parse.Parse("ALTER TABLE " + sql.Quote(table.Schema) + "." + sql.Quote(table.Name) + " SET (key_format = 'binary')")
	if err != nil {
		return err
	}
	isUnsettled := func() bool {
		now, ok := d.o.Catalog.Current().ByID(table.ID)
		return ok && now.Version == table.Version && ingest.MaySettleKeys(now)
	}
	p, err := s.prepare(ctx, list[0], nil)
	if err == nil && isUnsettled() {
		// This bypasses catchUp, which would wait for the very records that wait for the new definition.
		s.changer.Planned(p.catalog)
		if err = s.changer.Execute(ctx, p.plan); err == nil {
			err = s.commit(ctx)
		}
	}
	if !isUnsettled() {
		return nil
	}
	return err
}
