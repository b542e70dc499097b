package websocket

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/connectors/live"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

const (
	// subprotocol selects the connection on which a client subscribes and unsubscribes by messages.
	subprotocol = "miracledb.v1"
	// maxSubscriptions bounds the subscriptions of one such connection. maxCommand bounds the bytes of a client's message, and maxID the
	// bytes of a subscription's id.
	maxSubscriptions = 1000
	maxCommand       = 256 << 10
	maxID            = 64
	// maxOpening bounds the subscriptions of a connection that are planned at one time. After that they count against their role's
	// memory, and may wait long for a view.
	maxOpening = 16
)

// command is a client's message.
type command struct {
	Type, ID, Query, From string
	Params                []json.RawMessage
}

func multiplexed(r *http.Request) bool {
	return slices.Contains(identity.Subprotocols(r), subprotocol)
}

// multiplexer serves the commands of one connection. The connection's goroutine runs its methods, except read and call.
type multiplexer struct {
	hub        *live.Hub
	connection *live.Connection
	raw        *frameConn
	calls      chan func() error
	// open has the ids that are in use. Each function cancels the wait for the first result.
	open    map[string]context.CancelFunc
	opening chan struct{}
	openers sync.WaitGroup
}

func serveMultiplexed(w http.ResponseWriter, r *http.Request, hub *live.Hub) {
	conn, raw, err := accept(w, r)
	if err != nil {
		return // Accept has answered
	}
	conn.SetReadLimit(maxCommand)
	m := &multiplexer{hub: hub, raw: raw, calls: make(chan func() error), open: map[string]context.CancelFunc{}, opening: make(chan struct{}, maxOpening)}
	defer m.openers.Wait()
	m.connection = hub.Connect(live.ConnectionOptions{Send: func(b ...*feed.Batch) error { return raw.send(b) }, Ended: m.ended,
		Authenticated: access.RecheckOf(r.Context()), Commits: true, Calls: m.calls})
	converse(r, conn, raw, "", m.read, m.connection.Run)
}

// call hands a function to the connection's goroutine, and reports whether that has taken it.
func (m *multiplexer) call(ctx context.Context, f func() error) bool {
	select {
	case m.calls <- f:
		return true
	case <-ctx.Done():
		return false
	}
}

func (m *multiplexer) read(ctx context.Context, message []byte) {
	var c command
	err := json.Unmarshal(message, &c)
	if err == nil && c.Type == "subscribe" {
		select {
		case m.opening <- struct{}{}:
		case <-ctx.Done():
			return
		}
	}
	m.call(ctx, func() error {
		switch {
		case err != nil:
			return errs.SQL(codes.ProtocolViolation, "a message must be a JSON object with the strings type, id, query and from, and the array params")
		case c.ID == "" || len(c.ID) > maxID:
			return errs.SQL(codes.ProtocolViolation, "a message needs an id of 1 to %d bytes", maxID)
		case c.Type == "subscribe":
			return m.subscribe(ctx, c)
		case c.Type == "unsubscribe":
			m.forget(c.ID)
			return nil
		}
		return errs.SQL(codes.ProtocolViolation, "the type of a message must be subscribe or unsubscribe, not %.40q", c.Type)
	})
}

// subscribe opens a subscription in the background, so that the others go on meanwhile. It frees the place that read has taken in opening.
func (m *multiplexer) subscribe(ctx context.Context, c command) error {
	if m.open[c.ID] != nil {
		return errs.SQL(codes.ProtocolViolation, "the id %q is in use", c.ID)
	}
	if len(m.open) >= maxSubscriptions {
		<-m.opening
		return m.ended(c.ID, errs.SQL(codes.ConfigurationLimitExceeded, "a connection has at most %d subscriptions", maxSubscriptions))
	}
	ctx, m.open[c.ID] = context.WithCancel(ctx)
	m.openers.Go(func() {
		free := sync.OnceFunc(func() { <-m.opening })
		defer free()
		s, err := m.hub.Open(ctx, live.Request{ID: c.ID, User: user(ctx), Claims: identity.ClaimsOf(ctx), Query: c.Query, Params: c.Params,
			From: c.From, Snapshot: c.From == "", Admitted: free})
		abandon := func() {
			if s != nil {
				s.Close()
			}
		}
		if !m.call(ctx, func() error {
			switch {
			case ctx.Err() != nil:
				abandon()
			case err != nil:
				return m.ended(c.ID, err)
			default:
				m.connection.Add(s)
			}
			return nil
		}) {
			abandon()
		}
	})
	return nil
}

func (m *multiplexer) forget(id string) {
	if cancel := m.open[id]; cancel != nil {
		cancel()
		delete(m.open, id)
		m.connection.Remove(id)
	}
}

// ended tells the client why a subscription has ended. A node that cannot serve it now closes the connection, so that the client resumes elsewhere.
func (m *multiplexer) ended(id string, why error) error {
	m.forget(id)
	f := fault.Of(why)
	frame := &feed.Frame{Type: "error", ID: id, Code: f.Code, Message: f.Message, Hint: f.Hint}
	if live.MustResnapshot(why) {
		frame = &feed.Frame{Type: "must_resnapshot", ID: id, Message: f.Message}
	} else if transient(why) {
		return why
	}
	return m.raw.send([]*feed.Batch{feed.NewBatch(frame)})
}
