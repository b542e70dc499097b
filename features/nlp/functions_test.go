package nlp_test

import (
	"testing"

	_ "github.com/miracledb/miracledb/features/nlp"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestMain(m *testing.M) { nodetest.Main(m) }

func TestTextFunctions(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE notes (id int PRIMARY KEY, body text)",
		"INSERT INTO notes VALUES (1, 'Ada Lovelace likes Zürich. Great!'), (2, 'Ada Lovelace wrote to Siemens AG'), (3, NULL)",
		"CREATE MATERIALIZED VIEW people AS SELECT summarize_entities(body) AS found, count(*) FILTER (WHERE sentiment(body) > 0) AS glad FROM notes")
	for _, step := range []struct{ sql, want string }{
		{"SELECT entity, label, first, last FROM notes, ner(body) WHERE id = 1", "Ada Lovelace|PERSON|1|12\nZürich|PLACE|20|25"},
		{"SELECT substr(body, first, last - first + 1) = entity FROM notes, ner(body) WHERE id = 1", "t\nt"},
		{"SELECT detect_language('Wo ist der Bahnhof?'), detect_language('123') IS NULL", "de|t"},
		{"SELECT sentiment('Das ist schlecht und nicht gut') IS NULL, sentiment(''), sentiment(NULL) IS NULL", "t|0|t"},
		{"SELECT found, glad FROM people", `{"ORG": {"Siemens AG": 1}, "PLACE": {"Zürich": 1}, "PERSON": {"Ada Lovelace": 2}}|1`},
		{"SELECT count(*) FROM pg_proc WHERE oid BETWEEN 15000 AND 15099 AND proname IN ('ner', 'sentiment', 'detect_language', 'summarize_entities')", "6"},
		{"SELECT ner('Ada Lovelace') IS NOT NULL", "t"},
	} {
		if got := nodetest.Text(t, c, step.sql); got != step.want {
			t.Errorf("%s:\n%s\nwant\n%s", step.sql, got, step.want)
		}
	}
	nodetest.Exec(t, c, "DELETE FROM notes WHERE id = 1")
	if got := nodetest.Text(t, c, "SELECT found FROM people"); got != `{"ORG": {"Siemens AG": 1}, "PERSON": {"Ada Lovelace": 1}}` {
		t.Errorf("the view after a delete: %s", got)
	}
}
