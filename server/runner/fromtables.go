package runner

import (
	"context"
	"fmt"

	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// RebuildFromTables chooses how to rebuild the missing stores when CheckStores has found that the log lacks the records for a replay. It
// returns tick.ViewsFromTables or tick.ColumnsFromTables if the stores can be computed from the stored rows of tables instead. It returns
// tick.FromLog if that too would lose data; if a view is the cause, obstacle describes the problem. It uses the same fields of o as
// CheckStores, and o.Catalog, which must be empty.
func RebuildFromTables(ctx context.Context, o Options) (_ tick.Rebuild, obstacle string, _ error) {
	// A store whose Position is zero is empty. Without the heap of tables, there are no stored rows to compute from.
	if o.Tables.Position().IsZero() {
		return tick.FromLog, "", nil
	}
	if err := apply.ReadCatalog(&o, o.Log.End()); err != nil {
		return tick.FromLog, "", err
	}
	snap := o.Catalog.Current()
	for _, rel := range snap.Relations() {
		if rel.Kind != catalog.MaterializedView {
			continue
		}
		// The current rows of the inputs do not determine a view whose rows depend on when they were computed, or on rows that have expired.
		if rel.DefinedByPast() || rel.Expires() || snap.FindExpiringInput(rel) != nil {
			return tick.FromLog, fmt.Sprintf("the rows of materialized view %q are history", rel.Name), nil
		}
		// A publication sends a view's changes to a topic or a webhook. It may still have to send changes that only the lost store had.
		isPublished := len(snap.Members(func(m *catalog.Member) bool { return m.Relation == rel.ID })) > 0
		// The rows of an append-only view are in the column store.
		hasLostStore := o.Views.Position().IsZero() || rel.AppendOnly && o.Columnar.DurablePosition().IsZero()
		if isPublished && hasLostStore {
			return tick.FromLog, fmt.Sprintf("materialized view %q is in a publication", rel.Name), nil
		}
	}
	if !o.Columnar.DurablePosition().IsZero() {
		return tick.ViewsFromTables, "", nil
	}
	// The column store is empty too. Its tables can be copied from the heap, but its streams must be replayed from the log.
	if isComplete, err := areStreamsInLog(ctx, o); !isComplete || err != nil {
		return tick.FromLog, "", err
	}
	return tick.ColumnsFromTables, "", nil
}

// areStreamsInLog reports whether a replay of the log would restore exactly the rows that every stream had.
func areStreamsInLog(ctx context.Context, o Options) (bool, error) {
	c, err := readLineage(ctx, o.Log)
	if err != nil {
		return false, err
	}
	for _, rel := range c.relations {
		if c.hasRepairedStreamRecords(rel) {
			return false, nil
		}
		if rel.Kind != catalog.Stream {
			continue
		}
		// The result why describes the records that the log has lost. A stream whose rows expire counts as incomplete even if none is lost.
		if why, err := c.describeMissing(ctx, rel.Topic, rel.Kind); why != "" || err != nil || rel.Expires() {
			return false, err
		}
	}
	return true, nil
}
