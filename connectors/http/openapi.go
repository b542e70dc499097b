package http

import (
	"net/http"

	"github.com/danielgtaylor/huma/v2"
)

// OpenAPI is the description of all routes, as YAML: docs/reference/openapi.yaml.
func OpenAPI() ([]byte, error) {
	api := declare(http.NewServeMux(), Options{})
	describeOthers(api.OpenAPI())
	return api.OpenAPI().YAML()
}

// describeOthers adds the routes that are no huma operations.
func describeOthers(doc *huma.OpenAPI) {
	text := func(name, description string) *huma.Param {
		return &huma.Param{Name: name, In: "query", Description: description, Schema: &huma.Schema{Type: huma.TypeString}}
	}
	answer := func(kind, description string) map[string]*huma.Response {
		return map[string]*huma.Response{"200": {Description: description, Content: map[string]*huma.MediaType{kind: {Schema: &huma.Schema{Type: huma.TypeString}}}}}
	}
	doc.AddOperation(&huma.Operation{OperationID: "subscribe", Method: http.MethodGet, Path: "/v1/subscribe",
		Summary: "Follow the changes of a relation, or of a query",
		Description: "As WebSocket, or else as server-sent events. Each message is a JSON object: type is snapshot, change (op insert, update or delete, with before and after), " +
			"progress, must_resnapshot or error. key identifies the row, end marks the last message of a snapshot or a transaction, and token is where to resume.",
		Parameters: []*huma.Param{text("relation", "[schema.]name of a table, stream, materialized view or topic"), text("query", "instead of relation: a query"),
			text("params", "the values of the query's $1, $2..., as a JSON array"),
			{Name: "follow", In: "query", Description: "send each event once, to a subscriber that keeps no rows", Schema: &huma.Schema{Type: huma.TypeBoolean}},
			{Name: "snapshot", In: "query", Description: "send the existing rows first", Schema: &huma.Schema{Type: huma.TypeBoolean}}, text("from", "a token to resume from")},
		Responses: answer("text/event-stream", "events, until either side disconnects")})
	for _, one := range []struct{ id, path, summary, kind string }{
		{"alive", "/healthz", "Whether the server is running", "text/plain"},
		{"ready", "/readyz", "Whether it answers queries: 503 while it recovers or is too far behind; with ?leader, also on a follower", "text/plain"},
		{"metrics", "/metrics", "Metrics for Prometheus", "text/plain"},
	} {
		doc.AddOperation(&huma.Operation{OperationID: one.id, Method: http.MethodGet, Path: one.path, Summary: one.summary, Responses: answer(one.kind, "the answer")})
	}
}
