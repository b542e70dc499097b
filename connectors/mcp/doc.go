// Package mcp lets AI assistants ask the database by the Model Context Protocol: tools that list and describe relations, run queries,
// read events, and resources for the schema.
//
// Each tool is a request to the server's own HTTP API, so privileges, limits and errors are the same as for any client. The endpoint /mcp
// calls the API within the process; `miracledb mcp` calls it over the network.
//
//	server.go    the protocol's server: tools, resources
//	handler.go   its endpoint over HTTP: cancellation, JSON-RPC errors
//	tools.go     what each tool does
//	declared.go  tools that an operator declares as parameterised SQL
//	api.go       requests to the API and their answers
package mcp
