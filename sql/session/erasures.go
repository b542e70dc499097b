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

// ReconcileErasures makes the catalog and the log's properties agree on which keys have been erased. Both list the erasures. After a
// restore to an earlier time the properties have erasures that the catalog lacks, and those keys are erased again. After a crash right
// after an erasure's commit, the properties lack that erasure.
func (d *Database) ReconcileErasures(ctx context.Context) error {
	// unlisted ends with the erasures that only the catalog has, and missing with those that only the properties have.
	unlisted, missing := map[log.Erased]bool{}, map[*catalog.Relation][]*catalog.Erasure{}
	for _, e := range slices.Concat(d.o.Catalog.Erasures(), d.o.Catalog.SkippedErasures()) {
		for _, entry := range e.Listed() {
			unlisted[entry] = true
		}
	}
	for _, e := range log.Erasures(d.o.Log.Properties().Values) {
		if rel, ok := d.o.Catalog.Current().ByTopic(e.Topic); ok && !unlisted[e] {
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

func (d *Database) eraseAgain(ctx context.Context, rel *catalog.Relation, erasures []*catalog.Erasure) error {
	s := d.blankSession(max(rel.Database, catalog.DatabaseID))
	s.identity.login, s.starting = access.BootstrapOID, true
	defer func() { _ = s.Close() }()
	return s.procedures().EraseAgain(ctx, rel, erasures)
}
