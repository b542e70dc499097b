package node

import (
	"context"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	// cascadesGather lets the cascades of consecutive batches share a commit, and cascadesRetry is the pause after a locked row or a failure.
	cascadesGather = 20 * time.Millisecond
	cascadesRetry  = 250 * time.Millisecond
)

// cascadedTables are the tables whose topics may lack rows that the cascades of produced records have changed.
type cascadedTables struct {
	ids   sync.Map
	added chan struct{}
}

func (c *cascadedTables) add(id delta.RelationID) {
	c.ids.Store(id, nil)
	select {
	case c.added <- struct{}{}:
	default:
	}
}

// reportCascades runs on the leader, and writes those rows to the topics. The log has reported the cause of a commit that fails.
func (n *Node) reportCascades(ctx context.Context, t *term) error {
	for _, table := range n.Catalog.Current().Relations() { // The previous term or process may have left some.
		if table.Kind == catalog.Table {
			n.cascaded.add(table.ID)
		}
	}
	for pause := cascadesGather; clock.Sleep(ctx, pause); {
		select {
		case <-n.cascaded.added:
		case <-ctx.Done():
			return nil
		}
		var ids []delta.RelationID
		for id := range n.cascaded.ids.Range {
			n.cascaded.ids.Delete(id)
			ids = append(ids, id.(delta.RelationID))
		}
		pause = cascadesGather
		// The applier names a table before it commits the rows.
		isReady := log.LevelOf(t.Log) >= log.LevelExact && n.mayAppendUnasked() && n.Runner.WaitApplied(ctx, n.Log.End()) == nil
		for _, id := range ids {
			if !isReady || t.Sequencer.ReportCascades(ctx, id, clock.OrSystem(n.config.Log.Clock).Now()) != nil {
				n.cascaded.add(id)
				pause = cascadesRetry
			}
		}
	}
	return nil
}
