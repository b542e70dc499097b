package websocket

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/connectors/live"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
)

const (
	// writeTimeout ends a connection whose client takes nothing for so long.
	writeTimeout = 60 * time.Second
	// closeTimeout is how long a client may take to answer a close.
	closeTimeout = 5 * time.Second
	// maxClientFrame bounds a client's message on a connection with a single subscription, where such messages are discarded.
	maxClientFrame = 16 << 10
	// maxReason bounds a close frame's text (RFC 6455, 5.5).
	maxReason = 123
)

// Handler serves /v1/subscribe over both protocols.
func Handler(f *feed.Feed, hub *live.Hub) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if multiplexed(r) {
			serveMultiplexed(w, r, hub)
			return
		}
		q, err := request(r)
		var run runner
		if err == nil {
			run, err = open(r, f, hub, q)
		}
		socket := strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
		switch {
		case err != nil && socket && q.From != "" && errs.Is(err, errs.Invalid):
			refuseSocket(w, r, q, err) // A browser's script can read frames, but not the status of a handshake.
		case err != nil:
			refuse(w, q, err)
		case socket:
			serveSocket(w, r, q, run)
		default:
			serveEvents(w, r, q, run)
		}
	})
}

func user(ctx context.Context) string { return cmp.Or(access.RoleOf(ctx), access.Bootstrap) }

func request(r *http.Request) (feed.Request, error) {
	v := r.URL.Query()
	q := feed.Request{User: user(r.Context()), Relation: v.Get("relation"), Query: v.Get("query"), From: v.Get("from"),
		Authenticated: access.RecheckOf(r.Context())}
	for name, flag := range map[string]*bool{"snapshot": &q.Snapshot, "follow": &q.Follow} {
		value, err := strconv.ParseBool(cmp.Or(v.Get(name), "false"))
		if err != nil {
			return q, errs.New(errs.Invalid, "%s must be true or false", name)
		}
		*flag = value
	}
	if id := r.Header.Get("Last-Event-ID"); id != "" {
		q.From, q.Snapshot = id, false // a browser's EventSource reconnects, with the URL that it began with
	}
	return q, nil
}

// socketFormat makes whole frames of a server (RFC 6455, 5.2): a text that is neither masked nor compressed.
var socketFormat = &feed.Format{
	Begin: func(dst []byte, n int, _ string, _ bool) []byte {
		const finalText = 0x81
		switch {
		case n < 126:
			return append(dst, finalText, byte(n))
		case n < 1<<16:
			return append(dst, finalText, 126, byte(n>>8), byte(n))
		}
		return append(dst, finalText, 127, byte(n>>56), byte(n>>48), byte(n>>40), byte(n>>32), byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
	},
	End: func(dst []byte, _ string) []byte { return dst },
}

func accept(w http.ResponseWriter, r *http.Request) (*websocket.Conn, *frameConn, error) {
	h := &hijacker{ResponseWriter: w}
	conn, err := websocket.Accept(h, r, &websocket.AcceptOptions{Subprotocols: []string{subprotocol}, CompressionMode: websocket.CompressionDisabled})
	if err == nil {
		conn.SetReadLimit(maxClientFrame)
	}
	return conn, h.conn, err
}

func refuseSocket(w http.ResponseWriter, r *http.Request, q feed.Request, why error) {
	if conn, raw, err := accept(w, r); err == nil {
		part(conn, raw, q.Relation, why)
	}
}

func serveSocket(w http.ResponseWriter, r *http.Request, q feed.Request, run runner) {
	conn, raw, err := accept(w, r)
	if err != nil { // Accept has answered
		_ = run(r.Context(), func(...*feed.Batch) error { return err })
		return
	}
	converse(r, conn, raw, q.Relation, func(context.Context, []byte) {}, func(ctx context.Context) error {
		return run(ctx, func(batches ...*feed.Batch) error {
			if len(batches) == 0 {
				return raw.ping()
			}
			return raw.send(batches)
		})
	})
}

// converse passes the client's messages to read while serve runs, and then closes the connection.
func converse(r *http.Request, conn *websocket.Conn, raw *frameConn, relation string, read func(context.Context, []byte), serve func(context.Context) error) {
	// Reading also sees the client's close and pings, so it goes on until our own close was answered.
	ctx, cancel := context.WithCancel(r.Context())
	go func() {
		defer cancel()
		for {
			_, message, err := conn.Read(context.WithoutCancel(ctx))
			if err != nil {
				return
			}
			read(ctx, message)
		}
	}()
	err := serve(ctx)
	gone := ctx.Err() != nil
	cancel()
	switch {
	case revoked(r):
		err = access.ErrRevoked
	case r.Context().Err() != nil:
		err = errs.New(errs.Unavailable, "the server is stopping")
	case gone:
		_ = conn.CloseNow()
		return
	}
	part(conn, raw, relation, err)
}

func revoked(r *http.Request) bool { return errors.Is(context.Cause(r.Context()), access.ErrRevoked) }

// failure is the message that says why a subscription ends.
func failure(relation string, why error) *feed.Batch {
	f := fault.Of(why)
	return feed.NewBatch(&feed.Frame{Type: "error", Relation: relation, Code: f.Code, Message: f.Message, Hint: f.Hint})
}

// part tells the client why the subscription ends, in a frame and in the close.
func part(conn *websocket.Conn, raw *frameConn, relation string, why error) {
	code := websocket.StatusPolicyViolation
	switch {
	case transient(why):
		code = websocket.StatusGoingAway
	case errs.KindOf(why) == errs.Internal, errs.KindOf(why) == errs.Corrupt:
		code = websocket.StatusInternalError
	}
	if code != websocket.StatusGoingAway {
		_ = raw.send([]*feed.Batch{failure(relation, why)})
	}
	reason := why.Error()
	for len(reason) > maxReason {
		_, size := utf8.DecodeLastRuneInString(reason)
		reason = reason[:len(reason)-size]
	}
	late := time.AfterFunc(closeTimeout, func() { _ = conn.CloseNow() })
	defer late.Stop()
	_ = conn.Close(code, reason)
}
