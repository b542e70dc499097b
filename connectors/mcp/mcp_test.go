package mcp_test

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/miracledb/miracledb/connectors/mcp"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

// connect gives an assistant's session with the server's /mcp.
func connect(t *testing.T, s *nodetest.Server) *sdk.ClientSession {
	t.Helper()
	c, err := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, nil).
		Connect(t.Context(), &sdk.StreamableClientTransport{Endpoint: "http://" + s.HTTP + "/mcp"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// call gives a tool's text; failed says that it is an error.
func call(t *testing.T, c *sdk.ClientSession, tool string, arguments map[string]any) (text string, failed bool) {
	t.Helper()
	r, err := c.CallTool(t.Context(), &sdk.CallToolParams{Name: tool, Arguments: arguments})
	if err != nil {
		t.Fatal(err)
	}
	return r.Content[0].(*sdk.TextContent).Text, r.IsError
}

func start(t *testing.T, c node.Config) *nodetest.Server {
	t.Helper()
	s := nodetest.StartWith(t, c)
	nodetest.Exec(t, s.Connect(t), `CREATE TABLE customers (id int PRIMARY KEY, name text NOT NULL); COMMENT ON TABLE customers IS 'who buys';
		INSERT INTO customers VALUES (1, 'Ann'), (2, 'Bo'), (3, 'Cy'); CREATE MATERIALIZED VIEW heads AS SELECT count(*) AS n FROM customers`)
	return s
}

func TestMCPTools(t *testing.T) {
	s := start(t, node.Config{})
	c := connect(t, s)
	list, err := c.ListTools(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, tool := range list.Tools {
		names = append(names, tool.Name)
	}
	if slices.Contains(names, "execute") || !slices.Contains(names, "query") {
		t.Fatal("tools:", names)
	}
	for _, x := range []struct {
		tool      string
		arguments map[string]any
		want      string
		failed    bool
	}{
		{"list_objects", nil, `{"name":"public.customers","kind":"table","rows":3,"comment":"who buys"}`, false},
		{"list_objects", map[string]any{"search": "NAME"}, `"matching_columns":["name"]`, false},
		{"describe_object", map[string]any{"name": "customers"}, `"key":["id"]`, false},
		{"describe_object", map[string]any{"name": "customer"}, `similar: public.customers`, true},
		{"query", map[string]any{"sql": "SELECT id, name FROM customers WHERE id <= $1 ORDER BY id", "params": []any{2}}, `"rows":[[1,"Ann"],[2,"Bo"]]`, false},
		{"query", map[string]any{"sql": "SELECT id FROM customers", "max_rows": 1}, `"truncated":true`, false},
		{"query", map[string]any{"sql": "SELECT nam FROM customers"}, `column "nam" does not exist (SQLSTATE 42703) at character 8`, true},
		{"query", map[string]any{"sql": "COMMIT; DELETE FROM customers"}, `25006`, true},
		{"explain", map[string]any{"sql": "SELECT * FROM customers"}, `customers`, false},
		{"sample_rows", map[string]any{"name": "heads"}, `"rows":[["3"]]`, false},
		{"read_events", map[string]any{"topic": "customers", "limit": 1}, `"name":"Cy"`, false},
		{"read_events", map[string]any{"topic": "nope"}, `nope`, true},
		{"view_status", nil, `"heads"`, false},
	} {
		if text, failed := call(t, c, x.tool, x.arguments); failed != x.failed || !strings.Contains(text, x.want) {
			t.Errorf("%s %v: %v %s\nwant %s", x.tool, x.arguments, failed, text, x.want)
		}
	}
}

func TestMCPSchema(t *testing.T) {
	s := start(t, node.Config{})
	c := connect(t, s)
	for uri, want := range map[string]string{"miracledb://schema": `"name":"heads"`, "miracledb://schema/public/customers": `"comment":"who buys"`} {
		r, err := c.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: uri})
		if err != nil || len(r.Contents) != 1 || !strings.Contains(r.Contents[0].Text, want) || r.CacheScope != "private" {
			t.Errorf("%s: %v %v", uri, r, err)
		}
	}
	if r, err := c.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "miracledb://schema/public/nope"}); err == nil {
		t.Errorf("a relation that is not there: %v", r)
	}
}

// An operator's tools take values, which never become SQL; writing is there when it was switched on, and tried first.
func TestDeclaredToolsAndWrites(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tools.json")
	if err := os.WriteFile(file, []byte(`{"tools": [{"name": "customer", "description": "a customer by name", "sql": "SELECT id FROM customers WHERE name = $1",
		"params": [{"name": "name", "type": "string"}]}]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	declared, err := mcp.Declared(file)
	if err != nil {
		t.Fatal(err)
	}
	s := start(t, node.Config{MCPTools: declared, MCPWrites: true})
	c := connect(t, s)
	for name, want := range map[string]string{"Bo": `"rows":[[2]]`, "' OR true --": `"command":"SELECT 0"`} {
		if text, failed := call(t, c, "customer", map[string]any{"name": name}); failed || !strings.Contains(text, want) {
			t.Errorf("customer %s: %s", name, text)
		}
	}
	count := func() string {
		text, _ := call(t, c, "query", map[string]any{"sql": "SELECT count(*)::int FROM customers"})
		return text
	}
	before := count()
	remove := map[string]any{"sql": "DELETE FROM customers WHERE id = 1"}
	if text, failed := call(t, c, "execute", remove); failed || !strings.Contains(text, `"DELETE 1","dry_run":true`) || count() != before {
		t.Error("dry run:", text, count())
	}
	remove["dry_run"] = false
	if text, failed := call(t, c, "execute", remove); failed || text != `{"command":"DELETE 1"}` || !strings.Contains(count(), "[[2]]") {
		t.Error("execute:", text, count())
	}
}

// A client of another language, which speaks the protocol by hand, lists and calls tools.
func TestOtherLanguage(t *testing.T) {
	s := start(t, node.Config{})
	out, err := exec.CommandContext(t.Context(), "python3", "testdata/client.py", "http://"+s.HTTP+"/mcp").CombinedOutput()
	var got struct {
		Tools []string
		Rows  [][]any
	}
	if err != nil || json.Unmarshal(out, &got) != nil || len(got.Tools) < 7 || len(got.Rows) != 3 {
		t.Errorf("%v: %s", err, out)
	}
}

func TestValuesAndNames(t *testing.T) {
	echo := mcp.Tool{Name: "echo", Description: "its argument", SQL: "SELECT $1::bigint", Params: []mcp.Parameter{{Name: "n", Type: "integer"}}}
	s := start(t, node.Config{MCPTools: []mcp.Tool{echo}})
	nodetest.Exec(t, s.Connect(t), `CREATE TABLE "order lines" (a int)`)
	c := connect(t, s)
	for _, x := range [][3]string{
		{"echo", `{"n": 9007199254740993}`, `[["9007199254740993"]]`},
		{"echo", `{"n": 2.0}`, `[["2"]]`},
		{"query", `{"sql": "SELECT $1::numeric, $2::int8[]::text, $3::jsonb", "params": [0.1234567890123456789, [9007199254740993, null], [1.50]], "max_rows": 1.0}`,
			`[["0.1234567890123456789","{9007199254740993,NULL}",[1.50]]]`},
	} {
		r, err := c.CallTool(t.Context(), &sdk.CallToolParams{Name: x[0], Arguments: json.RawMessage(x[1])})
		if err != nil {
			t.Fatal(err)
		}
		if text := r.Content[0].(*sdk.TextContent).Text; !strings.Contains(text, x[2]) {
			t.Errorf("%s: %s", x[1], text)
		}
	}
	if _, err := c.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "miracledb://schema/public/order%20lines"}); err != nil {
		t.Error(err)
	}
}

// post sends a message as a client of the protocol's version 2025-06-18 does, and returns the answer and its session.
func post(ctx context.Context, s *nodetest.Server, session, body string) (answer, newSession string) {
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.HTTP+"/mcp", strings.NewReader(body))
	r.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}, "Mcp-Session-Id": {session}}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return err.Error(), ""
	}
	defer func() { _ = resp.Body.Close() }()
	b, _ := io.ReadAll(resp.Body)
	return string(b), resp.Header.Get("Mcp-Session-Id")
}

func TestInvalidMessages(t *testing.T) {
	s := nodetest.Start(t)
	for body, want := range map[string]string{`{"jsonrpc":`: "-32700", `{"jsonrpc":"2.0","id":7,"method":"nope"}`: "-32601", `{"id":7}`: "-32600"} {
		if answer, _ := post(t.Context(), s, "", body); !strings.HasPrefix(answer, `{"error":{"code":`+want) {
			t.Errorf("%s: %s", body, answer)
		}
	}
}

// A cancellation ends its own client's query while the connection stays open, and not another client's with the same id.
func TestCancellation(t *testing.T) {
	s := nodetest.Start(t)
	db := s.Connect(t)
	await := func(want string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			got := nodetest.Text(t, db, `SELECT coalesce(string_agg(right(query, 1), '' ORDER BY query), '-') FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT count%'`)
			if got == want {
				return
			} else if time.Now().After(end) {
				t.Fatalf("running: %s, want %s", got, want)
			}
		}
	}
	var sessions [2]string
	for i, name := range []string{"a", "b"} {
		_, sessions[i] = post(t.Context(), s, "", `{"jsonrpc":"2.0","id":0,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"t","version":"1"}}}`)
		go post(t.Context(), s, sessions[i], `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"query","arguments":{"sql":"SELECT count(*) FROM generate_series(1, 100000000000) `+name+`"}}}`)
	}
	await("ab")
	for i, left := range []string{"b", "-"} {
		post(t.Context(), s, sessions[i], `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":1}}`)
		await(left)
	}
}
