// Package httpserver serves an HTTP handler within limits on connections and on clients that stall. With Sniff, one port takes both HTTP and HTTPS.
//
// Unlike http.Server, Serve returns only when no connection and no request is left, WebSockets included. So no handler outlives the term of a node.
//
// The package deliberately knows no route and no user.
package httpserver
