package simulation

import (
	"bufio"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
)

// subscription is what a subscriber follows.
type subscription struct {
	query string
	// oracle gives a superuser the subscriber's rows.
	oracle       string
	role, params string
	// followsEvents begins at the start of the log instead of with a snapshot, and must never lose its place.
	followsEvents bool
	// saysSo asks for that with follow=true.
	saysSo bool
}

// liveQueries are the subscriptions beside those of whole relations.
var liveQueries = map[string]subscription{
	"visible": {role: "reader", query: "SELECT id, team, balance, note FROM accounts",
		oracle: "SELECT id, team, balance, note FROM accounts WHERE team IN (SELECT team FROM members)"},
	"viewed": {role: "reader", query: "TABLE team_accounts",
		oracle: "SELECT id, team, balance, note FROM accounts WHERE team IN (SELECT team FROM members)"},
	"handler": {followsEvents: true, saysSo: true,
		query:  "SELECT k, note, _revision, part FROM ledger, generate_series(1, 2) part WHERE is_member(amount) IS NOT NULL",
		oracle: "SELECT k, note, _revision, part FROM ledger, generate_series(1, 2) part"},
	"totals": {params: "[10]", query: "SELECT team, count(*) AS n FROM accounts WHERE balance > $1 GROUP BY team",
		oracle: "SELECT team, count(*) AS n FROM accounts WHERE balance > 10 GROUP BY team"},
	"leaders": {query: "SELECT id, ticket FROM accounts JOIN members USING (team) ORDER BY balance, id LIMIT 3",
		oracle: "SELECT id, ticket FROM accounts JOIN members USING (team) ORDER BY balance, id LIMIT 3"},
	"account": {params: `["k1"]`, query: "SELECT note, _revision FROM ledger WHERE k = $1 ORDER BY _revision DESC LIMIT 3",
		oracle: "SELECT note, _revision FROM ledger WHERE k = 'k1' ORDER BY _revision DESC LIMIT 3"},
	"history": {followsEvents: true, query: "SELECT k, note, _revision FROM ledger WHERE k = 'k1'", oracle: "SELECT k, note, _revision FROM ledger WHERE k = 'k1'"},
	"events":  {followsEvents: true, query: "SELECT k, note, _revision FROM ledger", oracle: "SELECT k, note, _revision FROM ledger"},
}

// subscriber follows the rules of the HTTP reference, through all faults.
type subscriber struct {
	subscription
	name string
	// pause is how long it takes for a message.
	pause time.Duration
	stop  context.CancelFunc
	// token and quota belong to the subscriber's goroutine. quota is the number of tokens after which it hangs up, or 0.
	token string
	quota int

	mu struct {
		sync.Mutex
		rows map[string]row
		// received has every row that has arrived.
		received map[string]bool
		// violation is the first message that did not fit the rows. lastError is why the last connection ended.
		violation, lastError error
		// resumeAt is when it may connect again.
		resumeAt time.Time
	}
}

// event is a message of a subscription.
type event struct {
	Type, Op, Token, Code, Message string
	Key                            json.RawMessage
	Before, After                  row
}

func (r *run) subscribe(o Operation) error {
	name := o.subject()
	what, known := liveQueries[name]
	if !known && !isRelation(name) {
		return nil
	}
	if !known {
		what = subscription{query: "SELECT * FROM " + name, oracle: "SELECT * FROM " + name}
	}
	r.subscribers = append(r.subscribers, r.startSubscriber(what, o))
	return nil
}

func (r *run) startSubscriber(what subscription, o Operation) *subscriber {
	ctx, stop := context.WithCancel(context.Background())
	s := &subscriber{subscription: what, name: o.subject(), pause: o.duration("pause"), quota: o.number("quota"), stop: stop}
	s.mu.rows, s.mu.received = map[string]row{}, map[string]bool{}
	if s.followsEvents {
		s.token = "0/0"
	}
	go s.follow(ctx, r.client, r.servers, r.trace)
	return s
}

// allSubscribers includes those of the watchers.
func (r *run) allSubscribers() []*subscriber {
	all := slices.Clone(r.subscribers)
	for _, w := range r.pipeline.watchers {
		if w.subscriber != nil {
			all = append(all, w.subscriber)
		}
	}
	return all
}

// pauseSubscribers spares the attempts to connect during a long stop.
func (r *run) pauseSubscribers(d time.Duration) {
	for _, s := range r.allSubscribers() {
		s.mu.Lock()
		s.mu.resumeAt = time.Now().Add(d)
		s.mu.Unlock()
	}
}

// follow connects to one server after the other until ctx ends.
func (s *subscriber) follow(ctx context.Context, c client, servers []*server, t *trace) {
	for attempt := 0; ; attempt++ {
		err := s.read(ctx, c, servers[attempt%len(servers)], t)
		if err == nil {
			s.quota++
			continue
		}
		s.mu.Lock()
		s.mu.lastError = err
		pause := max(time.Second, time.Until(s.mu.resumeAt))
		s.mu.Unlock()
		if !clock.Sleep(ctx, pause) {
			return
		}
	}
}

// read takes the messages of one connection. It returns nil once it has had its quota.
func (s *subscriber) read(ctx context.Context, c client, from *server, t *trace) error {
	arguments := url.Values{"query": {s.query}, "snapshot": {"true"}}
	if s.token != "" {
		arguments = url.Values{"query": {s.query}, "from": {s.token}}
	}
	arguments.Set("follow", strconv.FormatBool(s.saysSo))
	if s.params != "" {
		arguments.Set("params", s.params)
	}
	body, err := c.request(ctx, from, s.role, http.MethodGet, "/v1/subscribe?"+arguments.Encode(), nil)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // Nothing was written.
	tokens := 0
	for lines := bufio.NewReader(body); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return err
		}
		data, isData := strings.CutPrefix(line, "data: ")
		if !isData {
			continue
		}
		var e event
		if err := json.Unmarshal([]byte(data), &e); err != nil {
			return err
		}
		if e.Message != "" {
			t.printf("subscriber of %s: %s", s.name, data)
		}
		s.take(e)
		if e.Token != "" {
			tokens++
		}
		if s.quota > 0 && tokens == s.quota {
			return nil
		}
		clock.Sleep(ctx, s.pause)
	}
}

func (s *subscriber) take(e event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.violation == nil {
		s.mu.violation = s.apply(e)
	}
	if e.Token != "" {
		s.token = e.Token
	}
}

func (s *subscriber) apply(e event) error {
	key := string(e.Key)
	stored, exists := s.mu.rows[key]
	switch {
	case e.Type == "must_resnapshot" && s.followsEvents:
		return violation("a follower keeps its place", "%s: %s", s.query, e.Message)
	case e.Type == "must_resnapshot":
		clear(s.mu.rows)
		s.token = ""
		s.quota *= 2 // The snapshot of a live query cannot be resumed, so one quota must come to cover it soon.
	case e.Type == "error" && strings.HasPrefix(e.Code, "XX"):
		return violation("no internal error", "%s: %s", s.query, e.Message)
	case e.Before == nil && e.After == nil:
	case e.Before == nil && exists:
		return violation("changes add up", "%s: %v was inserted over %v", s.query, e.After, stored)
	case e.Before != nil && e.Before.String() != stored.String():
		return violation("changes add up", "%s: a change of %v met %v", s.query, e.Before, stored)
	case e.After == nil:
		delete(s.mu.rows, key)
	default:
		s.mu.rows[key] = e.After
		s.mu.received[e.After.String()] = true
	}
	return nil
}

// checkSubscriber waits until a subscriber has the rows of its query.
func (r *run) checkSubscriber(s *subscriber, at *server) error {
	err := eventually(func() error {
		want, err := r.client.rows(at, s.oracle)
		if state := stateOf(err); state == "42P01" || state == "55000" { // The view is dropped, or failing.
			return nil
		}
		if err != nil {
			return r.judge(s.oracle, err)
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		got := slices.Collect(maps.Values(s.mu.rows))
		if difference := r.erasures.describeDifference(got, want); difference != "" && s.mu.violation == nil {
			return violation("changes add up", "the subscriber of %s: %s; its last error: %v", s.name, difference, s.mu.lastError)
		}
		return nil
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	for received := range s.mu.received {
		if s.role != "" && !r.model.readable[received] {
			return violation("no hidden row is sent", "the role %s got %s, which it could read in no committed state", s.role, received)
		}
	}
	if s.mu.violation != nil {
		return s.mu.violation
	}
	return err
}
