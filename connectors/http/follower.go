package http

import (
	"context"
	"net"
	"net/http"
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
	// MayQuery is MayLogIn, except that it admits a superuser to a cluster that has lost its majority.
	MayQuery(user string) error
	// DialLeader connects to the leader's HTTP server, which takes the address and the TLS state of the request's client for the connection's.
	// Errors: Unsupported (the client must go there itself), Unavailable.
	DialLeader(*http.Request) (net.Conn, error)
	// Confirm waits until the node has every commit that was acknowledged before the call.
	Confirm(context.Context) error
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
	serve(s.always, "GET /v1/health", "GET /metrics", "GET /v1/me", "POST /v1/logout")
	serve(s.cancel, "DELETE /v1/query/{id}")
	serve(s.always, "GET /v1/cluster", "GET /v1/cluster/", "POST /v1/cluster/", "DELETE /v1/cluster/")
	serve(s.read, "GET /", "POST /v1/login", "POST /registry/subjects/{subject}", "POST /registry/compatibility/")
	serve(s.read, "POST /v1/backups", "POST /v1/branches", "DELETE /v1/backups/holds") // the log forwards holds to the leader
	serve(s.readLatest, "GET /v1/topics", "GET /v1/topics/", "GET /v1/schema", "GET /v1/schema/", "GET /v1/subscribe")
	serve(s.try, "POST /v1/query", "POST /v1/export", "POST /mcp")
	serve(s.forward, "/")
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

// readLatest is read for a request that opens no session, once the node has every acknowledged write.
func (s *standby) readLatest(w http.ResponseWriter, r *http.Request) {
	if s.MayLogIn() == nil { // Otherwise read refuses at once.
		if err := s.Confirm(r.Context()); err != nil {
			fault.Write(w, err)
			return
		}
	}
	s.read(w, r)
}

// query serves a request that runs SQL, whose session applies miracledb.max_age.
func (s *standby) query(w http.ResponseWriter, r *http.Request) {
	if s.MayLogIn() != nil && s.MayQuery(caller(r.Context())) == nil {
		s.always(w, r)
	} else {
		s.read(w, r)
	}
}

// redirect sends the client to the leader, or answers 503 when there is none to name.
func (s *standby) redirect(w http.ResponseWriter, r *http.Request) {
	leader, origin := s.Leader().Addresses, ""
	if leader.HTTP != "" {
		origin = "http://" + leader.HTTP
		if r.TLS != nil || leader.HTTPS && r.Header.Get("X-Forwarded-Proto") == "https" {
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
