package http

import (
	"bytes"
	"cmp"
	"container/list"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/connectors/fault"
	"github.com/miracledb/miracledb/connectors/identity"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/views/catalog"
)

const (
	keyHeader = "Idempotency-Key"
	// keysLast is how long the key of a finished request is remembered, and maxKeys how many are. Each takes about 300 bytes.
	// The key of a write lasts longer: see requestkeys.go.
	keysLast = 5 * time.Minute
	maxKeys  = 100_000
	// maxKeptAnswer bounds one answer that is kept for a repeat, and maxKeptAnswers all of them. The key outlasts its answer.
	maxKeptAnswer  = 1 << 20
	maxKeptAnswers = 16 << 20
	// noBodyTimeout leaves a slow body to the server's own limit. The body of a request with a key has been read when its route begins, so
	// nothing would clear the route's deadline, and it would cancel the request.
	noBodyTimeout = -1
)

// Repeatable is the part of a request that lets it be sent twice. It is exported because huma looks into such embedded structs only.
type Repeatable struct {
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"200" doc:"unique for each request: a repeat is not run again. It gets the first answer, or 08007 if that is not kept"`
}

// once answers a repeated request without running it again. A browser repeats any request whose connection breaks before the answer.
type once struct {
	next        http.Handler
	log         log.Log
	catalog     *catalog.Catalog
	createTopic func(ctx context.Context, name string, partitions int32, config map[string]string) (log.Topic, error)
	// loaded is the partition of the stored keys, once they are in written. loading admits one request at a time to read them.
	loaded  atomic.Pointer[log.Partition]
	loading chan struct{}
	mu      struct {
		sync.Mutex
		written writtenKeys
		byKey   map[requestKey]*served
		// finished has the finished requests, oldest first, and answered those that still have their answers, which take answerBytes.
		finished, answered list.List
		answerBytes        int
	}
}

// served is a request that has a key. The fields after done may be read once that is closed, and body only under the mutex.
type served struct {
	key         requestKey
	request     bodyHash
	erasures    int // how many the database had when the request began
	done        chan struct{}
	at          time.Time
	status      int
	contentType string
	body        []byte // nil: it is not kept
}

func newOnce(next http.Handler, api *Options) *once {
	o := &once{next: next, log: api.Log, catalog: api.Catalog, createTopic: api.CreateTopic, loading: make(chan struct{}, 1)}
	o.mu.byKey, o.mu.written.bodies = map[requestKey]*served{}, map[requestKey]bodyHash{}
	return o
}

func (o *once) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, key := r.Context(), r.Header.Get(keyHeader)
	onFollower := ctx.Value(attemptKey{}) != nil // nothing is written there, and the leader gets the key with the request
	if key == "" || onFollower || r.Method != http.MethodPost || r.URL.Path != "/v1/query" && r.URL.Path != "/v1/append" {
		o.next.ServeHTTP(w, r)
		return
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxAppend+1)) // the route refuses more
	if err != nil {
		fault.Write(w, errs.New(errs.Invalid, "the request has not arrived whole: %v", err))
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	ofBody := sha256.Sum256(body)
	ofKey := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", ownerKey(ctx), auth.TokenSubject(identity.ClaimsOf(ctx)), r.URL.Path, key))
	s := &served{done: make(chan struct{}), key: requestKey(ofKey[:]), request: bodyHash(ofBody[:]), erasures: len(o.catalog.Erasures())}
	partition, loadErr := o.load(ctx)
	switch first := o.begin(s); {
	case first == s:
		answer := &keptAnswer{ResponseWriter: w, body: []byte{}}
		defer o.finish(s, answer)
		o.next.ServeHTTP(answer, r.WithContext(context.WithValue(ctx, markKey{}, o.newMark(s, partition, loadErr))))
		answer.complete = true
	case first.request != s.request:
		fault.Write(w, errs.SQL(codes.InvalidParameterValue, "another request has had the same %s", keyHeader).WithHint("Give each request a new key."))
	default:
		select {
		case <-first.done:
			o.repeat(w, first)
		case <-ctx.Done():
			answerUnknownOutcome(w, r, ctx.Err())
		}
	}
}

// begin returns the first request with the key of s, which may be s itself.
func (o *once) begin(s *served) *served {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.forgetLocked()
	if first := o.mu.byKey[s.key]; first != nil {
		return first
	}
	if body, wrote := o.mu.written.bodies[s.key]; wrote {
		unanswered := &served{key: s.key, request: body, done: s.done}
		close(unanswered.done)
		return unanswered
	}
	o.mu.byKey[s.key] = s
	return s
}

func (o *once) finish(s *served, answer *keptAnswer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s.at, s.status, s.contentType = time.Now(), cmp.Or(answer.status, http.StatusOK), answer.Header().Get("Content-Type")
	o.mu.finished.PushBack(s)
	if answer.complete && answer.body != nil {
		s.body = answer.body
		o.mu.answered.PushBack(s)
		o.mu.answerBytes += cap(s.body)
	}
	close(s.done)
	o.forgetLocked()
}

// forgetLocked removes the keys and the answers that are beyond their bounds.
func (o *once) forgetLocked() {
	oldest := time.Now().Add(-keysLast)
	for e := o.mu.finished.Front(); e != nil; e = o.mu.finished.Front() {
		if s := e.Value.(*served); o.mu.finished.Len() <= maxKeys && s.at.After(oldest) {
			break
		}
		delete(o.mu.byKey, o.mu.finished.Remove(e).(*served).key)
	}
	for e := o.mu.answered.Front(); e != nil; e = o.mu.answered.Front() {
		s := e.Value.(*served)
		if o.mu.answerBytes <= maxKeptAnswers && o.mu.byKey[s.key] == s {
			break
		}
		o.mu.answered.Remove(e)
		o.mu.answerBytes -= cap(s.body)
		s.body = nil
	}
}

func (o *once) repeat(w http.ResponseWriter, first *served) {
	o.mu.Lock()
	body := first.body
	o.mu.Unlock()
	if mayHaveErasedRows := len(o.catalog.Erasures()) > first.erasures; body == nil || mayHaveErasedRows {
		gone := errs.New(errs.Exists, "the request has run already, and its answer is not kept").WithHint("Check its effects before you send it with a new key.")
		gone.State = codes.TransactionResolutionUnknown
		fault.Write(w, gone)
		return
	}
	w.Header().Set("Content-Type", first.contentType)
	w.WriteHeader(first.status)
	_, _ = w.Write(body) // the client can ask again
}

// keptAnswer copies an answer on its way to the client.
type keptAnswer struct {
	http.ResponseWriter
	status   int
	body     []byte // nil: it is too large
	complete bool   // the route has returned without a panic
}

func (a *keptAnswer) WriteHeader(status int) {
	a.status = cmp.Or(a.status, status)
	a.ResponseWriter.WriteHeader(status)
}

// Write hides that the client has gone while the answer is kept, because the repeat needs all of it. The request's context ends anyway.
func (a *keptAnswer) Write(b []byte) (int, error) {
	a.status = cmp.Or(a.status, http.StatusOK)
	n, err := a.ResponseWriter.Write(b)
	if a.body == nil || len(a.body)+len(b) > maxKeptAnswer {
		a.body = nil
		return n, err
	}
	a.body = append(a.body, b...)
	return len(b), nil
}

func (a *keptAnswer) Flush() { _ = http.NewResponseController(a.ResponseWriter).Flush() }

// Unwrap: see http.ResponseController.
func (a *keptAnswer) Unwrap() http.ResponseWriter { return a.ResponseWriter }
