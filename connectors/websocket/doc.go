// Package websocket lets clients follow the changes of a table, stream, view or topic, or the result of a query: over WebSocket, and as
// server-sent events for curl -N.
//
//	GET /v1/subscribe?relation=NAME[&snapshot=true][&from=TOKEN]
//	GET /v1/subscribe?query=SELECT...[&params=JSON]
//	GET /v1/subscribe, with the subprotocol miracledb.v1: several subscriptions on one WebSocket (multiplex.go)
//
// The messages come from connectors/feed and connectors/live; this package writes them to connections. Those of a feed are encoded once for all subscribers of a
// subject, and one system call sends all frames of a version.
package websocket
