package runner_test

import (
	"bufio"
	"context"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/views/catalog"
)

// listen subscribes with a snapshot. The function that it returns reads the next messages, up to the first that contains a text.
func listen(t *testing.T, s *nodetest.Server, request url.Values) (readUntil func(text string) string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	get, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.HTTP+"/v1/subscribe?snapshot=true&"+request.Encode(), nil)
	answer, err := http.DefaultClient.Do(get)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = answer.Body.Close() })
	lines := bufio.NewScanner(answer.Body)
	return func(text string) (all string) {
		for !strings.Contains(all, text) {
			if !lines.Scan() {
				t.Fatalf("the subscription ends without %s: %v\n%s", text, lines.Err(), all)
			}
			all += lines.Text() + "\n"
		}
		return all
	}
}

// listenTogether is listen for queries that share a WebSocket.
func listenTogether(t *testing.T, s *nodetest.Server, queries ...string) (readUntil func(text string) string) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	socket, _, err := websocket.Dial(ctx, "ws://"+s.HTTP+"/v1/subscribe", &websocket.DialOptions{Subprotocols: []string{"miracledb.v1"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.CloseNow() })
	for _, query := range queries {
		if err := wsjson.Write(ctx, socket, map[string]string{"type": "subscribe", "id": query, "query": query}); err != nil {
			t.Fatal(err)
		}
	}
	return func(text string) (all string) {
		for !strings.Contains(all, text) {
			_, message, err := socket.Read(ctx)
			if err != nil {
				t.Fatalf("the connection ends without %s: %v\n%s", text, err, all)
			}
			all += string(message) + "\n"
		}
		return all
	}
}

func findView(s *nodetest.Server, name string) delta.RelationID {
	view, _ := s.Catalog.Current().In(catalog.DatabaseID).Lookup("public", name)
	return view.ID
}

// startWithSlowViews starts a server whose readers have time to see each state of a view.
func startWithSlowViews(t *testing.T) (*nodetest.Server, *heldViews) {
	slow := &heldViews{}
	return nodetest.StartWith(t, node.Config{BeforeStep: func(ctx context.Context, id delta.RelationID) {
		slow.wait(ctx, id)
		clock.Sleep(ctx, 100*time.Millisecond)
	}}), slow
}

func TestViewThatIsBehindSendsNoErasedRow(t *testing.T) {
	s, slow := startWithSlowViews(t)
	c, eraser := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE people (id int PRIMARY KEY, name text); INSERT INTO people VALUES (1, 'first')",
		"CREATE MATERIALIZED VIEW names AS TABLE people", "CREATE MATERIALIZED VIEW list AS SELECT array_agg(name) FROM names",
		"CREATE FUNCTION greatest_name() RETURNS text LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT max(name) FROM names); END'",
		"CREATE PUBLICATION early FOR TABLE names WITH (topic = 'early')")
	subscribers := map[string]func(string) string{
		"the view":      listen(t, s, url.Values{"relation": {"names"}}),
		"its reader":    listen(t, s, url.Values{"relation": {"list"}}),
		"a query on it": listen(t, s, url.Values{"query": {"SELECT max(name) FROM names"}}),
		// These two are at a version before the view is: that of the other query, or one that was chosen without regard to the view.
		"a query beside another": listenTogether(t, s, "SELECT count(*) FROM people", "SELECT name FROM names"),
		"a function":             listen(t, s, url.Values{"query": {"SELECT greatest_name()"}}),
	}
	for _, readUntil := range subscribers {
		readUntil("first")
	}
	slow.hold(findView(s, "names"))
	nodetest.Exec(t, c, "INSERT INTO people VALUES (2, 'secret')", "CREATE PUBLICATION late FOR TABLE names WITH (topic = 'late')")
	clock.Sleep(t.Context(), 300*time.Millisecond) // The live queries choose their next version.
	erased := make(chan error)
	go func() {
		_, err := eraser.Exec(t.Context(), "SELECT erase_key('people', 2)")
		erased <- err
	}()
	nodetest.Eventually(t, c, "SELECT count(*) FROM people", "1")
	nodetest.Exec(t, c, "CREATE TABLE ticks () WITH (append_only)", "TABLE ticks") // The erasure's version is published.
	slow.open()
	if err := <-erased; err != nil {
		t.Fatal(err)
	}
	nodetest.Exec(t, c, "INSERT INTO people VALUES (3, 'last')")
	for name, readUntil := range subscribers {
		if got := readUntil("last"); strings.Contains(got, "secret") {
			t.Errorf("the subscriber of %s got\n%s", name, got)
		}
	}
	for _, topic := range []string{"early", "late"} {
		query := "SELECT string_agg(_value::jsonb ->> 'name', ' ' ORDER BY _offset) FROM " + topic
		nodetest.Eventually(t, c, "SELECT ("+query+") LIKE '%last'", "t")
		nodetest.Expect(t, c, query, "first last")
	}
}

// The erasure does not change the query's result, so no later change follows the one that has waited.
func TestChangeThatWaitedForAnErasureIsSent(t *testing.T) {
	s, slow := startWithSlowViews(t)
	c, eraser := s.Connect(t), s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE people (id int PRIMARY KEY, name text); INSERT INTO people VALUES (1, 'first'), (2, 'erased')",
		"CREATE MATERIALIZED VIEW names AS TABLE people",
		"CREATE FUNCTION greatest_name() RETURNS text LANGUAGE plpgsql STABLE AS 'BEGIN RETURN (SELECT max(name) FROM names); END'")
	readUntil := listen(t, s, url.Values{"query": {"SELECT greatest_name()"}})
	readUntil("first")
	slow.hold(findView(s, "names"))
	nodetest.Exec(t, c, "INSERT INTO people VALUES (3, 'kept')")
	clock.Sleep(t.Context(), 300*time.Millisecond) // The live query chooses its next version.
	nodetest.Exec(t, eraser, "SET statement_timeout = '1s'", "SELECT erase_key('people', 2)")
	slow.open()
	readUntil("kept")
}

func TestTimeoutEndsTheWaitOfACommitForItsViews(t *testing.T) {
	var slow heldViews
	s := nodetest.StartWith(t, node.Config{BeforeStep: slow.wait})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE people (id int PRIMARY KEY); INSERT INTO people VALUES (1), (2), (3)", "CREATE MATERIALIZED VIEW ids AS TABLE people")
	slow.hold(findView(s, "ids"))
	defer slow.open()
	nodetest.Exec(t, c, "INSERT INTO people VALUES (4)", "SET statement_timeout = '1s'")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for _, statement := range []string{"SELECT erase_key('people', 1)", "BEGIN", "SELECT erase_key('people', 2)", "COMMIT"} {
		if _, err := c.Exec(ctx, statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
	slow.open()
	answers(t, c, "RESET statement_timeout; TABLE ids ORDER BY 1", "3\n4")
}

func TestErasureSaysThatItWaitsForAView(t *testing.T) {
	slow := &heldViews{}
	s := nodetest.StartWith(t, node.Config{BeforeStep: slow.wait})
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE people (id int PRIMARY KEY); INSERT INTO people VALUES (1)",
		"CREATE TABLE other (id int PRIMARY KEY)", "CREATE MATERIALIZED VIEW unrelated AS TABLE other")
	slow.hold(findView(s, "unrelated"))
	nodetest.Exec(t, c, "INSERT INTO other VALUES (1)", "SELECT erase_key('people', 1)")
	nodetest.Eventually(t, c, "SELECT erasures('people') #>> '{0,pending,0,reason}' LIKE '%a view that is behind%'", "t")
	slow.open()
	nodetest.Eventually(t, c, "SELECT erasures('people') #>> '{0,complete}'", "true")
}
