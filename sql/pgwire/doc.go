// Package pgwire serves PostgreSQL's frontend/backend protocol 3.0 over a sql.Database.
//
//	server.go   listener, limits, life of connections
//	startup.go  SSLRequest, CancelRequest, StartupMessage, first ReadyForQuery; tls.go the handshake
//	authenticate.go  SCRAM-SHA-256, with channel binding over TLS, and client certificates
//	conn.go     the message loop: simple and extended protocol, skip until Sync
//	buffer.go   messages in and out of the connection
//	ending.go   connections that are ended from outside, or by a session timeout
//	encode.go   RowDescription, DataRow, ErrorResponse into one buffer
//	copy.go     COPY in and out; copytext.go, copycsv.go, copybinary.go its formats
//
// Responses collect in one buffer, which is written when the server is about to wait for the client, or when it is full. So a pipelined
// batch of statements costs one write. Messages are decoded with pgx's pgproto3, after their length has been checked against
// limit.PGMessage.
//
// Errors carry a SQLSTATE and a position. A failure of one connection, including malformed input, ends only that connection.
//
// The package deliberately knows no SQL: the session interprets the statements.
package pgwire
