package events_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const outcomeOfErasure = `SELECT s->'purged', s->'complete', (SELECT string_agg(u->>'name', ' ' ORDER BY u->>'name') FROM jsonb_array_elements(s->'unreached') u)
	FROM erasure_status(#) s`

func outcomeOf(id string) string { return strings.Replace(outcomeOfErasure, "#", id, 1) }

func TestErasureFollowsCascades(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, `CREATE TABLE people (id int PRIMARY KEY, boss int REFERENCES people ON DELETE CASCADE);
		CREATE TABLE homes (id int PRIMARY KEY, person int REFERENCES people ON DELETE CASCADE, street text);
		CREATE TABLE meters (home int REFERENCES homes ON DELETE CASCADE, n int, note text, PRIMARY KEY (home, n));
		CREATE MATERIALIZED VIEW streets AS SELECT street, count(note) FROM homes JOIN meters ON home = id GROUP BY 1`,
		"INSERT INTO people VALUES (1, NULL), (2, 1), (3, NULL), (4, NULL), (5, NULL)",
		"INSERT INTO homes VALUES (10, 1, '"+erased+"'), (20, 2, '"+erased+"'), (30, 3, '"+kept+"'), (40, 4, '"+erased+"'), (50, 5, '"+erased+"')",
		"INSERT INTO meters SELECT id, n, street FROM homes, generate_series(1, 3) n")
	ids := strings.Fields(nodetest.Text(t, c, "SELECT erase_key('people', k) FROM unnest('{1,4}'::int[]) k"))
	ids = append(ids, nodetest.Text(t, c, "SELECT erase_key('people', 5)"))
	for _, id := range ids {
		awaitErasure(t, c, id)
		nodetest.Expect(t, c, outcomeOf(id), "true|true|")
	}
	nodetest.Expect(t, c, "SELECT *, jsonb_array_length(erasures('meters')) FROM streets", kept+"|3|12")
	s.Stop(t)
	wantErased(t, s.Data)
}

func TestAnErasureWithACopyIsNotComplete(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY); INSERT INTO p SELECT generate_series(1, 9)")
	for _, one := range []struct{ setUp, want, tearDown string }{
		{"CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON DELETE SET NULL); INSERT INTO c VALUES (1, 1)", "public.c", "DROP TABLE c"},
		{"CREATE TABLE c (p int REFERENCES p ON DELETE CASCADE); INSERT INTO c VALUES (2)", "public.c", "DROP TABLE c"},
		{"CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p); INSERT INTO c VALUES (1, 3); COMMIT; DELETE FROM c", "public.c", "DROP TABLE c"},
		{"CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON DELETE CASCADE); INSERT INTO c VALUES (1, 4); CREATE PUBLICATION sent FOR TABLE c WITH (topic = 'copy')",
			"copy", "DROP PUBLICATION sent; DROP TABLE c"},
	} {
		nodetest.Exec(t, c, one.setUp)
		id := nodetest.Text(t, c, "SELECT erase_key('p', min(id)) FROM p")
		nodetest.Exec(t, c, one.tearDown)
		awaitErasure(t, c, id)
		nodetest.Expect(t, c, outcomeOf(id), "true|false|"+one.want)
	}
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/query", `{"sql": "SELECT erase_key('p', 5)"}`)
	if history := fixture.MustAsk(t, s.HTTP, "GET", "/v1/history", ""); strings.Contains(history, "erase_key") {
		t.Error(history)
	}
	fixture.MustAsk(t, s.HTTP, "POST", "/v1/query", `{"sql": "SELECT * FROM p WHERE id = 6"}`)
	fixture.MustAsk(t, s.HTTP, "GET", "/v1/history", "")
	id := nodetest.Text(t, c, "SELECT erase_key('p', 6)")
	awaitErasure(t, c, id)
	s.Stop(t)
	c = nodetest.StartOn(t, s.Data).Connect(t)
	nodetest.Eventually(t, c, outcomeOf(id), "true|false|__query_history")
	nodetest.Expect(t, c, "SELECT erasures('p')->0->'unreached'->0->>'name'", "public.c")
}

func TestASubscriberWithRowsOfAStreamIsToldOfAnErasure(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('"+erased+"', 'a')")
	holder := fixture.SubscribeEvents(t, s.HTTP, "relation=e&snapshot=true")
	fixture.AwaitLine(t, holder, erased)
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('"+kept+"', 'b')")
	var token string
	for line := ""; !strings.Contains(line, kept); {
		var err error
		line, err = holder.ReadString('\n')
		fixture.MustSucceed(t, err)
		if _, rest, ok := strings.Cut(line, `"token":"`); ok {
			token, _, _ = strings.Cut(rest, `"`)
		}
	}
	fixture.AwaitLine(t, fixture.SubscribeEvents(t, s.HTTP, "relation=e&from="+token), "caught_up")
	nodetest.Exec(t, c, "SELECT erase_key('e', '"+erased+"')")
	fixture.AwaitLine(t, holder, "must_resnapshot")
	fixture.AwaitLine(t, fixture.SubscribeEvents(t, s.HTTP, "relation=e&from="+token), "must_resnapshot")
}

func TestAnErasureNamesTheFormerKeyOfItsRow(t *testing.T) {
	_, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY, mail text) WITH (partitions = 3)", "INSERT INTO p SELECT generate_series(1, 5)",
		"UPDATE p SET id = 10 WHERE id = 1", "UPDATE p SET mail = 'new'", "DELETE FROM p WHERE id = 2")
	const outcome = "SELECT s->'complete', s->'unreached'->0->>'kind' IS NOT DISTINCT FROM 'former key' FROM erasure_status(%s) s"
	for _, one := range []struct{ erasure, want string }{
		{"SELECT erase_key('p', 3)", "true|f"},
		{"SELECT erase_key('p', 10)", "false|t"},
		{"SELECT erase_key('p', 10)", "false|t"},
		{"SELECT erase_key('p', 1)", "true|f"},
		{"SELECT erase_key('p', 10)", "true|f"},
		{"WITH moved AS (UPDATE p SET id = 40 WHERE id = 4) SELECT 1", ""},
		{"SELECT erase_key('p', 40)", "false|t"},
	} {
		if id := nodetest.Text(t, c, one.erasure); one.want != "" {
			awaitErasure(t, c, id)
			nodetest.Expect(t, c, fmt.Sprintf(outcome, id), one.want)
		}
	}
	nodetest.Exec(t, c, "BEGIN", "UPDATE p SET id = 50 WHERE id = 5")
	id := nodetest.Text(t, c, "SELECT erase_key('p', 50)")
	nodetest.Exec(t, c, "COMMIT")
	awaitErasure(t, c, id)
	nodetest.Expect(t, c, fmt.Sprintf(outcome, id), "false|t")
}

func TestAnErasureReachesThePastOfAViewThatHasMovedOn(t *testing.T) {
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY, mail text); CREATE TABLE q (LIKE p INCLUDING ALL)", "INSERT INTO p VALUES (1, '"+erased+"')",
		"CREATE MATERIALIZED VIEW direct AS TABLE p", "CREATE MATERIALIZED VIEW above AS TABLE direct",
		"CREATE VIEW plain AS TABLE p", "CREATE MATERIALIZED VIEW indirect AS TABLE plain")
	nodetest.Expect(t, c, "SELECT count(*) FROM above, indirect", "1")
	before := s.Log.End()
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW direct AS TABLE q", "CREATE OR REPLACE VIEW plain AS TABLE q")
	s.Stop(t)
	s = nodetest.StartOn(t, s.Data)
	c = s.Connect(t)
	id := nodetest.Text(t, c, "SELECT erase_key('p', 1)")
	awaitErasure(t, c, id)
	nodetest.Expect(t, c, outcomeOf(id), "true|true|")
	nodetest.Exec(t, c, fmt.Sprintf("SET miracledb.as_of = '%v'", before))
	for _, view := range []string{"direct", "above", "indirect"} {
		if rows := fixture.Outcome(t, c, "TABLE "+view); strings.Contains(rows, erased) {
			t.Errorf("the past of %s has %s", view, rows)
		}
	}
	s.Stop(t)
	if found := filesWith(t, s.Data, erased); found != nil {
		t.Errorf("the erased row is in %v", found)
	}
}
