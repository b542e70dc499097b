package nodetest

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// Subscriber keeps the rows of a relation by its subscription, as a client does. It resumes with its last token when the connection ends.
type Subscriber struct {
	relation string
	mu       struct {
		sync.Mutex
		address, token string
		rows           map[string]string // by key
		snapshots      int
		fault, ended   string
	}
}

// Subscribe follows a relation at an HTTP address until the test ends.
func Subscribe(t testing.TB, address, relation string) *Subscriber {
	s := &Subscriber{relation: relation}
	s.mu.address = address
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; clock.Sleep(ctx, 500*time.Millisecond) {
			s.listen(ctx)
		}
	})
	return s
}

// MoveTo sets the address of the next connection.
func (s *Subscriber) MoveTo(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.address = address
}

func (s *Subscriber) listen(ctx context.Context) {
	s.mu.Lock()
	target := "http://" + s.mu.address + "/v1/subscribe?relation=" + s.relation
	if s.mu.token == "" {
		target, s.mu.rows = target+"&snapshot=true", map[string]string{}
	} else {
		target += "&from=" + url.QueryEscape(s.mu.token)
	}
	s.mu.Unlock()
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return
	}
	defer func() { _ = answer.Body.Close() }()
	for lines := bufio.NewReader(answer.Body); err == nil; {
		var line string
		line, err = lines.ReadString('\n')
		if frame, ok := strings.CutPrefix(line, "data: "); ok && err == nil || answer.StatusCode != http.StatusOK && line != "" {
			s.take(frame)
		}
	}
}

func (s *Subscriber) take(text string) {
	var f struct {
		Type, Token, End   string
		Key, Before, After json.RawMessage
	}
	_ = json.Unmarshal([]byte(text), &f) // the body of an error is kept as it is
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.token = cmp.Or(f.Token, s.mu.token)
	if f.End == "snapshot" {
		s.mu.snapshots++
	}
	before, after := strings.TrimPrefix(string(f.Before), "null"), strings.TrimPrefix(string(f.After), "null")
	switch key := string(f.Key); {
	case f.Type == "must_resnapshot":
		s.mu.token = ""
	case f.Type == "error" || f.Type == "":
		s.mu.ended = text
	case key == "":
	case s.mu.rows[key] != before:
		s.mu.fault = fmt.Sprintf("it has %q and gets %s", s.mu.rows[key], text)
	case after == "":
		delete(s.mu.rows, key)
	default:
		s.mu.rows[key] = after
	}
}

// Rows returns the sorted rows as lines of JSON, and the number of snapshots so far.
func (s *Subscriber) Rows() (rows string, snapshots int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(slices.Sorted(maps.Values(s.mu.rows)), "\n"), s.mu.snapshots
}

// Await waits until the subscriber has the rows that a new snapshot at another server has. Each change must have fitted the rows before it.
func (s *Subscriber) Await(t testing.TB, reference string) {
	t.Helper()
	fresh := &Subscriber{relation: s.relation}
	fresh.mu.address = reference
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go fresh.listen(ctx)
	var got, want string
	for until := time.Now().Add(patience); time.Now().Before(until); time.Sleep(5 * time.Millisecond) {
		var own, other int
		got, own = s.Rows()
		if want, other = fresh.Rows(); got == want && own > 0 && other > 0 {
			break
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if got != want || s.mu.snapshots == 0 || s.mu.fault != "" {
		t.Fatalf("the subscriber of %s has\n%s\nwant\n%s\n%s %s", s.relation, got, want, s.mu.fault, s.mu.ended)
	}
}
