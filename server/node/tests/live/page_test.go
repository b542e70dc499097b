package live

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

type frame struct {
	Type, ID, Op, End, Token, Sort, Code, Message string
	Key, Before, After                            json.RawMessage
}

// page is a client with several subscriptions on one connection. It reads only when the test asks it to.
type page struct {
	t          testing.TB
	credential string // a header
	conn       *websocket.Conn
	results    []*result
	// committed is called after each commit, with the results that have changed.
	committed func(at string, changed []*result)
}

type result struct {
	id, query   string
	params      []any
	rows        map[string]frame
	token       string
	current     bool   // it has had a token on this connection
	failure     string // code and message
	resnapshots int
}

func basic(user string) string {
	return "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user+":secret"))
}

func bearer(token string) string { return "Authorization: Bearer " + token }

func header(line string) []string { return strings.SplitN(line, ": ", 2) }

func openPage(t testing.TB, address, credential string) *page {
	p := &page{t: t, credential: credential, committed: func(string, []*result) {}}
	p.connect(address)
	t.Cleanup(p.close)
	return p
}

func (p *page) close() { _ = p.conn.CloseNow() }

// connect opens a new connection, and resumes all subscriptions.
func (p *page) connect(address string) {
	o := &websocket.DialOptions{Subprotocols: []string{"miracledb.v1"}, HTTPHeader: http.Header{}}
	if name, value, ok := strings.Cut(p.credential, ": "); ok {
		o.HTTPHeader.Set(name, value)
	}
	nodetest.Until(p.t, "a connection", func() bool {
		conn, answer, err := websocket.Dial(p.t.Context(), "ws://"+address+"/v1/subscribe", o)
		if p.conn = conn; answer != nil && answer.StatusCode != http.StatusServiceUnavailable {
			fixture.MustSucceed(p.t, err)
		}
		return err == nil
	})
	p.conn.SetReadLimit(-1)
	for _, r := range p.results {
		p.request(r)
	}
}

func (p *page) request(r *result) {
	r.current, r.failure = false, ""
	text, _ := json.Marshal(map[string]any{"type": "subscribe", "id": r.id, "query": r.query, "params": r.params, "from": r.token})
	fixture.MustSucceed(p.t, p.conn.Write(p.t.Context(), websocket.MessageText, text))
}

func (p *page) subscribe(query string, params ...any) *result {
	r := &result{id: strconv.Itoa(len(p.results)), query: query, params: params, rows: map[string]frame{}}
	p.results = append(p.results, r)
	p.request(r)
	return r
}

func (p *page) read() (f frame, err error) {
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Minute)
	defer cancel()
	_, text, err := p.conn.Read(ctx)
	if err != nil {
		return f, err
	}
	return f, json.Unmarshal(text, &f)
}

// step reads up to a commit or the end of a subscription.
func (p *page) step() {
	p.t.Helper()
	for changed := []*result{}; ; {
		f, err := p.read()
		if f.Type == "commit" {
			p.committed(f.Token, changed)
			return
		} else if err != nil || f.ID == "" {
			p.t.Fatalf("the connection has ended: %v %s", err, f.Message)
		}
		i, _ := strconv.Atoi(f.ID)
		r := p.results[i]
		switch {
		case f.Type == "error":
			r.failure, r.current = f.Code+" "+f.Message, false
			return
		case f.Type == "must_resnapshot":
			r.rows, r.token, r.resnapshots = map[string]frame{}, "", r.resnapshots+1
			p.request(r)
		case !bytes.Equal(r.rows[string(f.Key)].After, f.Before):
			p.t.Fatalf("%s: key %s has before %s, and the client has %s", r.query, f.Key, f.Before, r.rows[string(f.Key)].After)
		case f.After != nil:
			r.rows[string(f.Key)] = f
		default:
			delete(r.rows, string(f.Key))
		}
		if f.Token != "" {
			r.token, r.current, changed = f.Token, true, append(changed, r)
		}
	}
}

// String lists the rows in the order of the query, and then of their texts.
func (r *result) String() string {
	var rows []string
	for _, f := range slices.SortedFunc(maps.Values(r.rows), func(a, b frame) int { return cmp.Or(cmp.Compare(a.Sort, b.Sort), bytes.Compare(a.After, b.After)) }) {
		compact, _ := json.Marshal(f.After)
		rows = append(rows, string(compact))
	}
	return strings.Join(rows, " ")
}

// await reads until a result has some rows.
func (p *page) await(r *result, want string) {
	p.t.Helper()
	for began := time.Now(); !r.current || r.String() != want; p.step() {
		if r.failure != "" || time.Since(began) > time.Minute {
			p.t.Fatalf("%s %v has %s, want %s; %s", r.query, r.params, r, want, r.failure)
		}
	}
}

func (p *page) awaitFailure(r *result, want string) {
	p.t.Helper()
	for began := time.Now(); r.failure == "" && time.Since(began) < time.Minute; {
		p.step()
	}
	if !strings.HasPrefix(r.failure, want) {
		p.t.Fatalf("%s %v has failed with %q, want %q", r.query, r.params, r.failure, want)
	}
}

// settle reads until each subscription has begun or failed.
func (p *page) settle() {
	p.t.Helper()
	for slices.ContainsFunc(p.results, func(r *result) bool { return !r.current && r.failure == "" }) {
		p.step()
	}
}
