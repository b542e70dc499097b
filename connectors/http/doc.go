// Package http is the HTTP API: SQL over POST, the schema, subscriptions, health and metrics.
//
//	POST /v1/query {"sql": "...", "params": [...]}   rows as JSON, or as they come (Accept: application/x-ndjson)
//	DELETE /v1/query/{id}                            cancels
//	GET, DELETE /v1/history                          the user's queries
//	GET, PUT, DELETE /v1/saved[/{name}]              and those that were saved
//	GET  /v1/schema                                  relations, their columns, sizes and last changes
//	GET  /v1/schema/definition?name=                 the SQL that creates one
//	POST /v1/import, /v1/export                      a file into a table; a query's rows as Parquet
//	GET  /v1/schema/completion                       what an editor completes
//	GET  /v1/subscribe                               see connectors/websocket
//	/registry/...                                    see connectors/registry
//	POST /v1/append {"records": [...], "expect": [...]}  records of many topics, all or none, on conditions
//	GET  /v1/schema/erd?format=mermaid|svg|json      tables and references, drawn
//	GET  /v1/pipeline                                topics, streams and views with their rates and lag
//	GET  /v1/health                                  alarms, listeners, consumer groups, backups, disk
//	GET  /v1/topics, /v1/topics/{topic}/records      topics, and their records
//	GET  /v1/topics/{topic}/keys/{key}[/history]     a key's last record, its history; ?as_of=
//	GET  /v1/topics/{topic}/key-offsets?key=&partition=  the offsets of a key's records
//	GET  /v1/topics/{topic}/proposal                     a CREATE TABLE for its records
//	GET  /v1/topics/{topic}?as_of=                   a cut over the partitions at one Position
//	GET  /v1/wait?position=                          until tables and views have reached a Position
//	POST /v1/backups {"repo": "file:///..."}         a backup, with its progress
//	GET  /healthz, /readyz, /metrics, /openapi.json
//
// Routes are declared with huma, which checks inputs and writes the OpenAPI description from the same types.
//
// The package deliberately knows no SQL: it drives a sql.Database as the PostgreSQL listener does.
//
// # One API for people, programs and assistants
//
// The studio, /mcp and the commands call the public routes, so privileges, limits and errors are implemented once. What a session may do at
// all (read, or change and undo) is its mode, which the engine checks by the plan of each statement.
package http
