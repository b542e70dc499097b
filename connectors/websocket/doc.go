// Package websocket lets clients follow the changes of a table, stream, view or topic, or the result of a query over one: over WebSocket, and as
// server-sent events for curl -N.
//
//	GET /v1/subscribe?relation=NAME[&snapshot=true][&from=TOKEN]
//	GET /v1/subscribe?query=SELECT...
//
// The messages come from connectors/feed; this package writes them to connections. They are encoded once for all subscribers of a
// subject, and one system call sends all frames of a version.
package websocket
