package http

import (
	"context"
	"net/http"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/log/schemas"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/session"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Options are the dependencies and settings of the HTTP API.
type Options struct {
	Database sql.Database
	Catalog  *catalog.Catalog
	Log      Log
	Guard    *auth.Guard
	// Caller applies the defaults of a user's role to a request that opens no session.
	Caller func(user string) (sql.Caller, error)
	// May fails unless a user may do something with a topic, or with all of them ("").
	May func(role string, op access.Operation, topic string) error
	// LogFor returns the log through which a user reads the records of a topic.
	LogFor   func(user string, topic log.TopicID) (log.Log, error)
	Versions *views.Latest[*version.Version]
	// BeginAppend resolves and locks what an append names.
	BeginAppend func(ctx context.Context, o sql.Options, names []string) (*session.Append, error)
	// CreateTopic creates a topic of the server's own.
	CreateTopic func(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error)
	// Size is about how many rows and bytes a relation has.
	Size func(*catalog.Relation) (rows, bytes int64)
	// Flow reports the activity of a materialized view. ok is false when the view is not running.
	Flow func(delta.RelationID) (_ Flow, ok bool)
	// Health is the server's account of itself.
	Health func(context.Context, Viewer) Health
	// AppendHistory appends a batch to HistoryTopic, which it creates if necessary.
	AppendHistory func(ctx context.Context, batch []byte) error
	// Visible waits until tables and views have reached a Position, and gives the one that they have.
	Visible func(context.Context, log.Position) (log.Position, error)
	// Subscribe serves /v1/subscribe.
	Subscribe http.Handler
	Metrics   prometheus.Gatherer
	// Ready is closed once recovery is over.
	Ready <-chan struct{}
	// Unready says why clients are better served elsewhere, or with leader why writes are. Anyone may read its errors.
	Unready func(leader bool) error
	// Registry serves the schema registry, under /registry.
	Registry http.Handler
	// Schemas explains the records for which a table is proposed.
	Schemas *schemas.Store
	// LoadSchemas brings schemas into Schemas that only another registry has. It is for a log.SharedLog.
	LoadSchemas func(ctx context.Context, ids []int32) error
	// MCP serves assistants under /mcp. It receives the handler of the other routes, and calls them.
	MCP func(api http.Handler) http.Handler
	// Cluster is nil unless the server is a member of one.
	Cluster Cluster
	// Backup makes a backup of this server's log in the repository of a name.
	Backup func(context.Context, string, backup.CreateOptions) (*backup.Manifest, error)
	// Branch copies the database into a directory: as it is now if the target is nil.
	Branch func(ctx context.Context, data string, target *backup.Target) (*backup.Result, error)
}

// New returns the handler of the HTTP API.
func New(o Options) http.Handler {
	mux := http.NewServeMux()
	api := declare(mux, o)
	describeOthers(api.OpenAPI())
	mux.Handle("GET /v1/subscribe", o.Subscribe)
	mux.Handle("/registry/", http.StripPrefix("/registry", o.Registry))
	mux.Handle("/mcp", o.MCP(mux))
	mux.HandleFunc("GET /metrics", o.serveMetrics)
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("ok\n")) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-o.Ready:
			if err := o.Unready(r.URL.Query().Has("leader")); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			_, _ = w.Write([]byte("ready\n"))
		default:
			http.Error(w, "recovering", http.StatusServiceUnavailable)
		}
	})
	return newOnce(mux, &o)
}

// declare puts the routes on mux that are declared with huma.
func declare(mux *http.ServeMux, o Options) huma.API {
	config := huma.DefaultConfig("MiracleDB", "1")
	config.DocsPath, config.CreateHooks = "", nil // no page of its own, no link to a schema in every answer
	api := humago.New(mux, config)
	registerQuery(api, o)
	registerSchema(api, o)
	registerDefinition(api, &o)
	registerImport(api, &o)
	registerExport(api, &o)
	registerSaved(api, o.Log)
	registerERD(api, o)
	registerPipeline(api, o)
	registerHealth(api, o)
	registerBackup(api, o)
	registerCluster(api, o)
	registerAppend(api, o)
	registerRecords(api, o)
	return api
}
