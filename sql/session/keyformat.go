package session

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file gives a table the key_format of its producers, when their records need one: see sql/ingest/keyforms.go.

// seenKeys is the form of the keys that producers have written to a table. isSampled says that it covers those from before this term.
type seenKeys struct {
	form      ingest.KeyForm
	isSampled bool
}

// SettleKeys must be called with the evidence of records before they are appended to a table. If it returns true, the table has been
// redefined, and the caller decodes the records again.
func (d *Database) SettleKeys(ctx context.Context, table *catalog.Relation, e ingest.KeyEvidence) (bool, error) {
	format, err := d.neededKeyFormat(ctx, table, e)
	if err != nil || format == "" {
		return false, err
	}
	return true, d.setKeyFormat(ctx, table, format)
}

// NoteKeys is SettleKeys for a caller that must not wait. It returns false if the caller has to call SettleKeys.
func (d *Database) NoteKeys(table *catalog.Relation, e ingest.KeyEvidence) bool {
	if !ingest.MaySettleKeys(table) {
		return true
	}
	seen := d.seenKeysOf(table)
	form := e.After(seen.form)
	if e.MaySettle(table) {
		format, _ := e.Format(table, form, func() (bool, error) { return true, nil })
		if !seen.isSampled || format != "" {
			return false
		}
	}
	if form != seen.form {
		d.seenKeys.Store(table.ID, seenKeys{form, seen.isSampled})
	}
	return true
}

func (d *Database) seenKeysOf(table *catalog.Relation) seenKeys {
	stored, _ := d.seenKeys.Load(table.ID)
	seen, _ := stored.(seenKeys)
	return seen
}

// neededKeyFormat returns the key_format to which a table must change before it gets some records, or "".
func (d *Database) neededKeyFormat(ctx context.Context, table *catalog.Relation, e ingest.KeyEvidence) (string, error) {
	if d.NoteKeys(table, e) {
		return "", nil
	}
	seen := d.seenKeysOf(table)
	if !seen.isSampled {
		codec, err := d.o.Codec(table)
		if err != nil {
			return "", err
		}
		stored, err := codec.StoredKeyForm(ctx, d.o.Log)
		if err != nil {
			return "", err
		}
		seen.form = cmp.Or(stored, seen.form)
	}
	form := e.After(seen.form)
	format, err := e.Format(table, form, func() (bool, error) { return d.hasAnyRow(ctx, table, e.Doubts) })
	if err != nil {
		return "", err
	}
	isUnknownToMembers := mapping.RecognizesKeys(format) && log.LevelOf(d.o.Log) < log.LevelExact
	if format == "" || format == table.Options[mapping.KeyFormat] || isUnknownToMembers {
		d.seenKeys.Store(table.ID, seenKeys{form, true})
		return "", nil
	}
	return format, nil
}

// hasAnyRow reports whether a table has a row with one of some heap keys.
func (d *Database) hasAnyRow(ctx context.Context, table *catalog.Relation, keys [][]byte) (found bool, err error) {
	held, err := d.o.Versions.AcquireFor(ctx, views.Need{At: d.o.Log.End()})
	if err != nil {
		return false, err
	}
	defer func() { _ = held.Release() }() // The version is only read.
	if err := held.Value.Tables.Await(ctx, table.ID); err != nil {
		return false, err
	}
	_ = slices.ContainsFunc(keys, func(key []byte) bool {
		_, found, err = held.Value.Tables.Get(table.ID, key)
		return found || err != nil
	})
	return found, err
}

// setKeyFormat does nothing if the table has been redefined meanwhile.
func (d *Database) setKeyFormat(ctx context.Context, table *catalog.Relation, format string) error {
	s := d.newInternalSession()
	defer func() { _ = s.Close() }()
	s.database = cmp.Or(table.Database, catalog.DatabaseID)
	list, err := parse.Parse("ALTER TABLE " + sql.Quote(table.Schema) + "." + sql.Quote(table.Name) + " SET (key_format = '" + format + "')")
	if err != nil {
		return err
	}
	isUnchanged := func() bool {
		now, ok := d.o.Catalog.Current().ByID(table.ID)
		return ok && now.Version == table.Version
	}
	p, err := s.prepare(ctx, list[0], nil)
	if err == nil && isUnchanged() {
		// This bypasses catchUp, which would wait for the very records that wait for the new definition.
		s.changer.Planned(p.catalog)
		if err = s.changer.Execute(ctx, p.plan); err == nil {
			err = s.commit(ctx)
		}
	}
	if !isUnchanged() {
		d.seenKeys.Delete(table.ID)
		return nil
	}
	return err
}
