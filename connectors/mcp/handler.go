package mcp

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/miracledb/miracledb/log/access"
)

const sessionHeader = "Mcp-Session-Id"

// Handler serves /mcp by the protocol's streamable HTTP. Requests are stateless, so any node can answer it. api is called with the context of
// the assistant's request, which identifies the caller.
func Handler(api http.Handler, writes bool, declared []Tool) http.Handler {
	ask := Local(api)
	return &handler{next: sdk.NewStreamableHTTPHandler(func(outer *http.Request) *sdk.Server {
		return New(&Options{Writes: writes, Declared: declared, API: func(r *http.Request) (*http.Response, error) {
			ctx, cancel := context.WithCancel(outer.Context())
			defer cancel()
			defer context.AfterFunc(r.Context(), cancel)()
			if c, ok := ctx.Value(callKey{}).(*call); ok {
				defer context.AfterFunc(c.ctx, cancel)()
			}
			r = r.WithContext(ctx)
			r.Host, r.RemoteAddr = outer.Host, outer.RemoteAddr
			return ask(r)
		}})
	}, &sdk.StreamableHTTPOptions{Stateless: true, JSONResponse: true, PropagateRequestCancellation: true, DisableLocalhostProtection: true})} // the HTTP listener guards hosts for all routes
}

// handler adds to the library's stateless one a cancellation that arrives in another request, and JSON-RPC errors for invalid messages.
type handler struct {
	next http.Handler
	mu   struct {
		sync.Mutex
		calls map[callID][]*call
	}
}

// callID names a running request. The session is a random name that tells a user's clients apart; nothing is stored under it.
type callID struct{ user, session, id string }

type call struct {
	ctx    context.Context
	cancel context.CancelFunc
}

type callKey struct{}

// message is what the handler reads of a request.
type message struct {
	ID     json.RawMessage
	Method string
	Params struct{ RequestID json.RawMessage }
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(io.LimitReader(r.Body, sdk.DefaultMaxRequestBodyBytes+1)) // the library refuses what is longer
	if err != nil {
		http.Error(w, "reading the request: "+err.Error(), http.StatusBadRequest)
		return
	}
	var m message
	_ = json.Unmarshal(body, &m) // the library reports an invalid one
	id := callID{access.RoleOf(r.Context()), r.Header.Get(sessionHeader), string(m.ID)}
	ctx := r.Context()
	switch {
	case m.Method == "initialize":
		w.Header().Set(sessionHeader, rand.Text())
	case m.Method == "notifications/cancelled":
		id.id = string(m.Params.RequestID)
		h.cancel(id)
	case m.ID != nil:
		c := h.begin(id)
		defer h.end(id, c)
		ctx = context.WithValue(ctx, callKey{}, c)
	}
	r = r.Clone(ctx)
	r.Header.Del(sessionHeader)
	r.Body = io.NopCloser(bytes.NewReader(body))
	h.next.ServeHTTP(&rpcErrors{ResponseWriter: w, id: m.ID, parsed: json.Valid(body)}, r)
}

func (h *handler) begin(id callID) *call {
	c := &call{}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.calls == nil {
		h.mu.calls = map[callID][]*call{}
	}
	h.mu.calls[id] = append(h.mu.calls[id], c)
	return c
}

func (h *handler) end(id callID, c *call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.calls[id] = slices.DeleteFunc(h.mu.calls[id], func(other *call) bool { return other == c }); len(h.mu.calls[id]) == 0 {
		delete(h.mu.calls, id)
	}
	c.cancel()
}

// cancel ends a request, unless clients without a session have several under that id.
func (h *handler) cancel(id callID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if calls := h.mu.calls[id]; len(calls) == 1 {
		calls[0].cancel()
	}
}

// rpcErrors turns the library's plain-text answer to a bad request into a JSON-RPC error.
type rpcErrors struct {
	http.ResponseWriter
	id      json.RawMessage
	parsed  bool
	refused bool
}

func (w *rpcErrors) WriteHeader(status int) {
	if w.refused = status == http.StatusBadRequest && strings.HasPrefix(w.Header().Get("Content-Type"), "text/plain"); !w.refused {
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *rpcErrors) Write(b []byte) (int, error) {
	if !w.refused {
		return w.ResponseWriter.Write(b)
	}
	status, fault := http.StatusBadRequest, jsonrpc.Error{Code: jsonrpc.CodeInvalidRequest, Message: strings.TrimSpace(string(b))}
	if !w.parsed {
		fault.Code = jsonrpc.CodeParseError
	} else if w.id != nil && strings.HasSuffix(fault.Message, `" unsupported`) {
		status, fault.Code = http.StatusOK, jsonrpc.CodeMethodNotFound
	}
	w.Header().Set("Content-Type", "application/json")
	w.ResponseWriter.WriteHeader(status)
	return len(b), json.NewEncoder(w.ResponseWriter).Encode(map[string]any{"jsonrpc": "2.0", "id": w.id, "error": &fault})
}

// Unwrap: see http.ResponseController.
func (w *rpcErrors) Unwrap() http.ResponseWriter { return w.ResponseWriter }
