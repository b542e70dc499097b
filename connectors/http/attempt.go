package http

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql"
)

// The answer to several statements is held back for holdFor, or up to holdBytes, because a later statement may need the leader.
const (
	holdFor   = 2 * time.Second
	holdBytes = 4 << 20
)

// try serves a request whose SQL decides where it belongs. No write has an effect on a follower, so the leader can run all of it.
func (s *standby) try(w http.ResponseWriter, r *http.Request) {
	var body bytes.Buffer // bounded by what the route reads
	a := newAttempt(w)
	a.follower = s.Follower
	local := r.WithContext(context.WithValue(r.Context(), attemptKey{}, a))
	local.Body = io.NopCloser(io.TeeReader(r.Body, &body))
	s.query(a, local)
	if !a.release() {
		local.Body = io.NopCloser(io.MultiReader(&body, r.Body))
		s.forward(w, local)
	}
}

// cancel cancels a query on this node, or else on the leader, to which it may have been forwarded.
func (s *standby) cancel(w http.ResponseWriter, r *http.Request) {
	a := newAttempt(w)
	a.mu.held = true
	s.always(a, r)
	if a.mu.status == http.StatusNotFound && s.Leader().ID != 0 {
		if leader, err := s.DialLeader(r); err == nil {
			s.proxy(w, r, leader)
			return
		}
	}
	a.release()
}

// attempt drops a follower's answer if a statement has needed the leader before the client got any of it.
type attempt struct {
	follower Follower
	client   http.ResponseWriter
	header   http.Header
	mu       struct {
		sync.Mutex
		needsLeader, held, begun bool
		timer                    *time.Timer
		// status, header and body are what the route has written and the client has not got.
		status int
		header http.Header
		body   []byte
	}
}

type attemptKey struct{}

func newAttempt(w http.ResponseWriter) *attempt {
	return &attempt{client: w, header: w.Header().Clone()}
}

// leftToLeader reports whether err means that the leader must run the request, and tells its attempt. redefined reports whether the catalog has
// changed since the request began.
func leftToLeader(ctx context.Context, err error, redefined func() bool) bool {
	a, ok := ctx.Value(attemptKey{}).(*attempt)
	if !ok || !errors.Is(err, sql.ErrNeedsLeader) && !a.failedForLag(ctx, err, redefined) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.needsLeader = !a.mu.begun
	return a.mu.needsLeader
}

// failedForLag reports whether a name or a privilege may have been missing only because this node lacked a definition that the leader had.
// Behind a load balancer, a client creates a table through one member and inserts through the next.
func (a *attempt) failedForLag(ctx context.Context, err error, redefined func() bool) bool {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || !strings.HasPrefix(string(e.State), "42") && e.State != codes.InvalidSchemaName || a.follower.Leader().ID == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	return a.follower.Confirm(ctx) == nil && redefined()
}

// holdAnswer tells a request's attempt, if it has one, that the request has several statements.
func holdAnswer(ctx context.Context) {
	a, ok := ctx.Value(attemptKey{}).(*attempt)
	if !ok {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.timer != nil {
		return
	}
	a.mu.held, a.mu.timer = true, time.AfterFunc(holdFor, func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.mu.held {
			a.mu.held = false
			a.flushLocked()
		}
	})
}

// release sends what is held back, after the route has returned. It reports false if the leader must answer instead.
func (a *attempt) release() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.held = false
	if a.mu.timer != nil {
		a.mu.timer.Stop()
	}
	a.setStatusLocked(http.StatusOK)
	return a.beginLocked()
}

// beginLocked begins the client's answer if that is due, and reports whether it has begun.
func (a *attempt) beginLocked() bool {
	if m := &a.mu; !m.begun && !m.needsLeader && m.status != 0 && (!m.held || len(m.body) > holdBytes) {
		maps.Copy(a.client.Header(), m.header)
		a.client.WriteHeader(m.status)
		_, _ = a.client.Write(m.body) // the next write fails too
		m.begun, m.body = true, nil
	}
	return a.mu.begun
}

func (a *attempt) setStatusLocked(status int) {
	a.mu.status = cmp.Or(a.mu.status, status)
	if a.mu.header == nil {
		a.mu.header = a.header.Clone()
	}
}

func (a *attempt) flushLocked() {
	if a.beginLocked() {
		_ = http.NewResponseController(a.client).Flush()
	}
}

func (a *attempt) Header() http.Header { return a.header }

func (a *attempt) WriteHeader(status int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setStatusLocked(status)
}

func (a *attempt) Write(b []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setStatusLocked(http.StatusOK)
	if a.beginLocked() {
		return a.client.Write(b)
	}
	a.mu.body = append(a.mu.body, b...)
	return len(b), nil
}

func (a *attempt) Flush() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.setStatusLocked(http.StatusOK)
	a.flushLocked()
}

// Unwrap: see http.ResponseController.
func (a *attempt) Unwrap() http.ResponseWriter { return a.client }
