package node

import (
	"context"
	"path/filepath"

	"github.com/miracledb/miracledb/connectors/bus"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/publish"
	"github.com/miracledb/miracledb/connectors/walsender"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views/catalog"
)

// openChanges opens the change feed, and the components that use it: the bus, which serves the SQL function changes(), the replication
// slots, and the publisher, which runs the publications. It must precede the runner, which asks them what history they need.
func (n *Node) openChanges() (err error) {
	changes := feed.New(feed.Options{
		Log:        n.Log,
		Catalog:    n.Catalog,
		Tables:     n.Tables,
		Views:      n.Views,
		Versions:   n.Versions,
		Codec:      n.codec,
		Query:      n.planLiveQuery,
		EventQuery: publish.EventQueryOf,
		Shards:     n.shards,
		Frozen:     n.traits.Frozen,
		Split:      n.dir.Meta.Split,
		Tally:      n.spill.NewTally,
		Spill:      n.spill,
		Memory:     n.budget.Subscribers(),
		Caller:     func(user string) (sql.Caller, error) { return n.term().Database.Caller(user) },
	})
	n.openLogins()
	n.Bus = &bus.Bus{Feed: changes, Log: n.Log, Versions: n.Versions}
	n.slots, err = walsender.Open(walsender.Options{Log: n.Log, Catalog: n.Catalog, Tables: n.Tables, Views: n.Views, Bus: n.Bus,
		Clock: n.config.Log.Clock, System: func() string { return n.parts.DatabaseID() }, MaxLag: n.config.MaxSlotLag})
	if err != nil {
		return err
	}
	n.Publisher, err = publish.Open(publish.Options{
		Log:       n.Log,
		Catalog:   n.Catalog,
		Views:     n.Views,
		Bus:       n.Bus,
		Schemas:   n.Schemas,
		Hosts:     n.config.WebhookHosts,
		Logger:    n.slog,
		Iceberg:   n.config.Iceberg,
		ExportDir: filepath.Join(n.dir.Path, "iceberg"),
		Shards:    n.shards,
		Paused:    n.dir.Paused,
		Route: func(ctx context.Context, records *schemachange.Records, topic string) error {
			return n.term().Database.RouteTopic(ctx, records, topic)
		},
		Allowed: func(role uint32, rel *catalog.Relation, topic string) error {
			if topic == "" {
				return n.term().Database.MayFollow(role, rel)
			}
			return n.term().Database.MayPublish(role, rel, topic)
		},
	})
	n.registerHolders()
	return err
}

// readChanges implements the SQL function changes().
func (n *Node) readChanges(ctx context.Context, rel *catalog.Relation, since string, snapshot bool, columns []row.Type) (session.Changes, error) {
	return n.Bus.Rows(ctx, rel, since, snapshot, columns)
}
