package http

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql"
)

// Follower is what the API knows of a node that does not lead.
type Follower interface {
	// Leader has the id 0 while none is known.
	Leader() log.Member
	// Age is the time since the node last had every commit.
	Age() time.Duration
	// MayLogIn fails while the node's data, and so its roles and passwords, may be out of date.
	MayLogIn() error
}

// OnFollower serves authenticated requests on a follower. A route is the leader's unless it is listed here, so a new one cannot write by mistake.
func OnFollower(f Follower, next http.Handler) http.Handler {
	s := &standby{f, next}
	mux := http.NewServeMux()
	serve := func(h http.HandlerFunc, patterns ...string) {
		for _, pattern := range patterns {
			mux.Handle(pattern, h)
		}
	}
	// An operator needs these most when there is no leader.
	serve(s.always, "GET /v1/health", "GET /metrics", "GET /v1/me", "POST /v1/logout", "DELETE /v1/query/{id}")
	serve(s.always, "GET /v1/cluster", "GET /v1/cluster/", "POST /v1/cluster/", "DELETE /v1/cluster/")
	serve(s.read, "GET /", "POST /v1/login", "POST /registry/subjects/{subject}", "POST /registry/compatibility/")
	serve(s.read, "POST /v1/backups", "POST /v1/branches", "DELETE /v1/backups/holds") // the log forwards holds to the leader
	serve(s.try, "POST /v1/query", "POST /v1/export", "POST /mcp")
	serve(s.redirect, "/")
	return mux
}

type standby struct {
	Follower
	next http.Handler
}

type currentKey struct{}

// notAfterCurrent lowers a time to the last one at which the node is known to have had every commit.
func notAfterCurrent(ctx context.Context, t time.Time) time.Time {
	if current, ok := ctx.Value(currentKey{}).(time.Time); ok && current.Before(t) {
		return current.UTC()
	}
	return t.UTC()
}

func (s *standby) always(w http.ResponseWriter, r *http.Request) {
	s.next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), currentKey{}, time.Now().Add(-s.Age()))))
}

// read serves a request while the node is in touch with a leader. A subscription ends when it is not, so that its client resumes elsewhere.
func (s *standby) read(w http.ResponseWriter, r *http.Request) {
	if err := s.MayLogIn(); err != nil {
		w.Header().Set("Retry-After", "1")
		fault.Write(w, err)
		return
	}
	authenticated := access.RecheckOf(r.Context())
	s.always(w, r.WithContext(access.WithRecheck(r.Context(), func() error {
		if err := s.MayLogIn(); err != nil || authenticated == nil {
			return err
		}
		return authenticated()
	})))
}

// redirect sends the client to the leader, or answers 503 when there is none to name.
func (s *standby) redirect(w http.ResponseWriter, r *http.Request) {
	leader, origin := s.Leader().Addresses, ""
	if leader.HTTP != "" {
		if origin = "http://" + leader.HTTP; r.TLS != nil || leader.HTTPS && r.Header.Get("X-Forwarded-Proto") == "https" {
			origin = "https://" + leader.HTTP
		}
	}
	p := fault.New(sql.NeedsLeader(codes.ReadOnlySQLTransaction, "this node is a follower, and this request needs the leader", origin))
	p.Status = http.StatusTemporaryRedirect
	switch {
	case origin == "":
		p.Status = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", "1")
	case r.Header.Get("Sec-Fetch-Site") != "same-origin": // the studio may not call another origin; without Location it gets to show the hint
		w.Header().Set("Location", origin+r.URL.RequestURI())
	}
	p.Title = http.StatusText(p.Status)
	p.Write(w)
}

// try serves a request whose SQL decides where it belongs. Nothing has an effect on a follower, so the client can repeat all of it at the leader.
func (s *standby) try(w http.ResponseWriter, r *http.Request) {
	a := &attempt{ResponseWriter: w, redirect: func() { s.redirect(w, r) }}
	s.read(a, r.WithContext(context.WithValue(r.Context(), attemptKey{}, a)))
}

// attempt replaces an answer by a redirect if a statement has needed the leader before the answer began.
type attempt struct {
	http.ResponseWriter
	redirect          func()
	needed            atomic.Bool
	begun, redirected bool
}

type attemptKey struct{}

// leftToLeader reports whether err means that the leader must run the request, and tells its attempt.
func leftToLeader(ctx context.Context, err error) bool {
	a, ok := ctx.Value(attemptKey{}).(*attempt)
	if ok = ok && errors.Is(err, sql.ErrNeedsLeader); ok {
		a.needed.Store(true)
	}
	return ok
}

// passes reports whether what the handler writes reaches the client.
func (a *attempt) passes() bool {
	if !a.begun && a.needed.Load() {
		a.redirected = true
		a.redirect()
	}
	a.begun = true
	return !a.redirected
}

func (a *attempt) WriteHeader(status int) {
	if a.passes() {
		a.ResponseWriter.WriteHeader(status)
	}
}

func (a *attempt) Write(b []byte) (int, error) {
	if !a.passes() {
		return len(b), nil
	}
	return a.ResponseWriter.Write(b)
}

func (a *attempt) Flush() {
	if a.passes() {
		_ = http.NewResponseController(a.ResponseWriter).Flush()
	}
}

// Unwrap: see http.ResponseController.
func (a *attempt) Unwrap() http.ResponseWriter { return a.ResponseWriter }
