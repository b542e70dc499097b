package http

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
)

const (
	// catchUpWithin bounds how long the answer to a forwarded write waits for this node to have that write.
	catchUpWithin = 5 * time.Second
	// answerGrace is how long a forwarded request outlasts its context. When this node is elected, the old leader's answer is under way.
	answerGrace = 150 * time.Millisecond
)

type arrivedKey struct{}

// KeepHeader remembers a request's header as it arrived at a follower, before authentication removes from it.
func KeepHeader(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), arrivedKey{}, r.Header.Clone())))
	})
}

// forward has the leader answer a request, or else tells the client where the leader is.
func (s *standby) forward(w http.ResponseWriter, r *http.Request) {
	leader, err := s.DialLeader(r)
	switch {
	case err == nil:
		s.proxy(w, r, leader)
	case errs.Is(err, errs.Unsupported):
		s.redirect(w, r)
	default:
		p := fault.New(sql.NeedsLeader(codes.ReadOnlySQLTransaction, "this request needs the leader, and was not run: "+err.Error(), ""))
		p.Status, p.Title = http.StatusServiceUnavailable, http.StatusText(http.StatusServiceUnavailable)
		w.Header().Set("Retry-After", "1")
		p.Write(w)
	}
}

// proxy sends a request over a connection of its own, and closes that. The transport has no other connection, so it cannot repeat the request.
func (s *standby) proxy(w http.ResponseWriter, r *http.Request, leader net.Conn) {
	defer func() { _ = leader.Close() }()
	ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
	defer cancel()
	defer context.AfterFunc(r.Context(), func() { time.AfterFunc(answerGrace, cancel) })()
	catchUp := func() { // so that the client's next read here sees its write
		waiting, cancel := context.WithTimeout(r.Context(), catchUpWithin)
		defer cancel()
		_ = s.Confirm(waiting) // the write has its outcome regardless
	}
	streamed := false
	p := httputil.ReverseProxy{Rewrite: rewriteForLeader, ErrorHandler: answerUnknownOutcome, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true,
			DialContext: func(context.Context, string, string) (net.Conn, error) { return leader, nil }},
		ModifyResponse: func(answer *http.Response) error {
			for name := range w.Header() { // those of this node's middleware
				answer.Header.Del(name)
			}
			if streamed = answer.ContentLength < 0; !streamed && answer.StatusCode < http.StatusInternalServerError {
				catchUp()
			}
			return nil
		}}
	p.ServeHTTP(w, r.WithContext(ctx))
	if streamed {
		catchUp()
	}
}

// rewriteForLeader keeps a request's credentials. This node has checked its host and origin, by names that the leader need not know.
func rewriteForLeader(p *httputil.ProxyRequest) {
	p.SetURL(&url.URL{Scheme: "http", Host: "localhost"})
	for _, name := range []string{"Origin", "Sec-Fetch-Site", "Expect", "Upgrade"} {
		p.Out.Header.Del(name)
	}
	arrived, _ := p.In.Context().Value(arrivedKey{}).(http.Header)
	for _, name := range identity.Forwarding {
		if values, ok := arrived[name]; ok {
			p.Out.Header[name] = values
		}
	}
}

func answerUnknownOutcome(w http.ResponseWriter, _ *http.Request, cause error) {
	if errors.Is(cause, context.Canceled) {
		cause = errors.New("the request was canceled, or this node's role has changed")
	}
	fault.Write(w, &errs.Error{Kind: errs.Unknown, State: codes.TransactionResolutionUnknown, Detail: cause.Error(),
		Message: "the outcome of the request is not known: the leader has not answered", Hint: "It may have taken effect: check before you retry."})
}
