// Package websocket lets clients follow the changes of a table, stream, view or topic, or the result of a query: over WebSocket, and as
// server-sent events for curl -N.
//
//	GET /v1/subscribe?relation=NAME[&snapshot=true][&from=TOKEN]
//	GET /v1/subscribe?query=SELECT...[&params=JSON]
//	GET /v1/subscribe, with the subprotocol miracledb.v1: several subscriptions on one WebSocket (multiplex.go)
//
// The messages come from connectors/feed and connectors/live, and this package writes them to connections. A feed's new changes are encoded
// once for all subscribers with the same user and query, unless their tokens are signed. Small batches are combined into one system call.
package websocket
