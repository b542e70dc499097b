package session

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/views/catalog"
)

// ReconcileErasures makes the two lists of erasures agree. An erasure is the permanent removal of one key's data, and it is recorded both in the
// catalog and in the log's properties, which no restore takes back.
//
// After a restore to an earlier time, the properties have erasures that the catalog lacks, and those keys are erased again. After a crash right
// after an erasure's commit, the properties lack that erasure, and it is added to them.
func (d *Database) ReconcileErasures(ctx context.Context) error {
	// After the two loops, unlisted has the erasures that the log's properties lack. missing has those that the catalog lacks, except for those
	// whose topic no longer has a relation. An erasure that a restore could not repeat (SkippedErasures) counts as known to the catalog.
	unlisted, missing := map[log.Erased]bool{}, map[*catalog.Relation][]*catalog.Erasure{}
	for _, e := range slices.Concat(d.o.Catalog.Erasures(), d.o.Catalog.SkippedErasures()) {
		for _, entry := range e.Listed() {
			unlisted[entry] = true
		}
	}
	for _, e := range log.Erasures(d.o.Log.Properties().Values) {
		if rel, ok := d.o.Catalog.Current().ByTopic(e.Topic); ok && !unlisted[e] {
			// Unreached lists the copies that the erasure cannot remove. The backup from which the database was restored still has the key's data.
			missing[rel] = append(missing[rel], &catalog.Erasure{Erased: e, Unreached: []catalog.Copy{{Kind: "backup", Name: "the source of the restore"}}})
		}
		delete(unlisted, e)
	}
	for rel, erasures := range missing {
		if err := d.eraseAgain(ctx, rel, erasures); err != nil {
			return fmt.Errorf("erasing keys of %q again: %w", rel.Name, err)
		}
	}
	return log.RecordErasures(ctx, d.o.Log, slices.Collect(maps.Keys(unlisted)), time.Time{})
}

// eraseAgain repeats erasures in a relation, in an internal session of the bootstrap superuser.
func (d *Database) eraseAgain(ctx context.Context, rel *catalog.Relation, erasures []*catalog.Erasure) error {
	s := d.blankSession(max(rel.Database, catalog.DatabaseID))
	// The flag starting makes the commit skip the backfill of materialized views, which is not possible during startup.
	s.identity.login, s.starting = access.BootstrapOID, true
	defer func() { _ = s.Close() }()
	return s.procedures().EraseAgain(ctx, rel, erasures)
}
