// Package peers connects the nodes of a cluster: gRPC with messages of plain bytes, over mutual TLS unless both ends are on loopback.
//
// There are four kinds of exchange. A call is one request and its answer, and all calls to an address share a connection. A stream is one
// request and many answers. A pipe carries many messages one way, and notices within seconds that the other side is gone. Each stream and
// each pipe has its own connection, so a heartbeat never waits behind a large entry or a clone. A tunnel carries a client's bytes in both
// directions, and the tunnels to an address share a few connections.
//
// A failed connection is closed, and the next exchange dials at once. Errors keep their kind, SQLSTATE and hint across a connection, and
// errors.Is finds the errs.Error values that they wrapped.
//
// Every certificate that the cluster's authority has signed is trusted with everything. The package deliberately knows nothing of members.
package peers
