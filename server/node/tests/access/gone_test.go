package access_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

const unreachedNames = "SELECT string_agg(u->>'name', ' ') FROM jsonb_array_elements(erasures('%s')->-1->'unreached') u"

func TestAnErasureListsRejectedRecordsThatMayBeItsKeys(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	for name, one := range map[string]struct {
		value    string
		isListed bool
	}{
		"escaped": {`{"k": "jos\u00e9", "n": NaN}`, true},
		"latin":   {"{\"k\": \"jos\xe9\"}", true},
		"cased":   {`{"K": "josé", "n": NaN}`, true},
		"nested":  {`{"by": {"k": "ann"}, "k": "josé", "n": NaN}`, true},
		"own":     {`{"k": "josé", "n": NaN}`, false},
		"other":   {`{"k": "ann", "n": NaN}`, false},
		"unfit":   {`{"k": "zo\u00eb", "n": "many"}`, false},
	} {
		nodetest.Exec(t, c, "CREATE TABLE "+name+" (k text PRIMARY KEY, n int)")
		fixture.ProduceValues(t, s.Kafka, name, one.value)
		nodetest.Expect(t, c, "SELECT count(*) FROM "+name+"__rejected", "1")
		nodetest.Exec(t, c, "SELECT erase_key('"+name+"', 'josé')")
		nodetest.Expect(t, c, fmt.Sprintf(unreachedNames, name), map[bool]string{true: "public." + name + "__rejected"}[one.isListed])
	}
}

func TestARetryBringsNoErasedKeyBack(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	const schema = `{"schema": "{\"type\": \"record\", \"name\": \"r\", \"fields\": [{\"name\": \"k\", \"type\": \"string\"}]}"}`
	const frame = "\x00\x00\x00\x00\x01\x06"
	unreached := fmt.Sprintf(unreachedNames, "people")
	nodetest.Exec(t, c, "CREATE TABLE people (k text PRIMARY KEY) WITH (format = 'avro')")
	fixture.ProduceValues(t, s.Kafka, "people", frame+"ann", frame+"bob")
	nodetest.Exec(t, c, "SELECT erase_key('people', 'bob')", "SELECT erase_key('people', 'eve')")
	fixture.ProduceValues(t, s.Kafka, "people", frame+"eve")
	fixture.WantOutcomes(t, c, "SELECT count(*) FROM people__rejected", "3", unreached, "public.people__rejected")
	fixture.MustAsk(t, s.HTTP, "POST", "/registry/subjects/people-value/versions", schema)
	fixture.WantOutcomes(t, c, "CALL retry_rejected('people')", "2|1|0", "SELECT k FROM people ORDER BY k", "ann\neve")
	nodetest.Exec(t, c, "SELECT erase_key('people', 'bob')")
	fixture.WantOutcomes(t, c, unreached, "", "SELECT count(*) FROM people__rejected", "0")
}

func TestAnErasureListsTheConditionThatHasItsKey(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE s (k text, v text) WITH (append_only, key = 'k')", "INSERT INTO s VALUES ('o''neil', 'x'), ('ann', 'planned'), ('bob', 'x')",
		"SELECT remove_events('s', $$k = 'o''neil' OR v = 'planned'$$)", "ALTER TABLE s ALTER v TYPE text USING CASE k WHEN 'bob' THEN 'y' END")
	for key, want := range map[string]string{"o''neil": "__catalog", "bob": "__catalog", "ann": ""} {
		nodetest.Exec(t, c, "SELECT erase_key('s', '"+key+"')")
		nodetest.Expect(t, c, fmt.Sprintf(unreachedNames, "s"), want)
	}
}

func TestAnotherFormatRevivesNoRow(t *testing.T) {
	s := nodetest.Start(t)
	c := s.Connect(t)
	const stream, row = "(id int) WITH (append_only)", `{"id": 1}`
	for name, one := range map[string]struct{ definition, value, removal, want string }{
		"truncated":  {stream, row, "TRUNCATE #", "0A000"},
		"removed":    {stream, row, "SELECT remove_events('#', 'id = 1')", "0A000"},
		"deleted":    {"(id int)", row, "DELETE FROM #", "0A000"},
		"superseded": {"(id int)", "junk", "TRUNCATE #", "0A000"},
		"erased":     {"(id int PRIMARY KEY)", "junk", "SELECT erase_key('#', 1)", "0A000"},
		"rejected":   {stream, "junk", "SELECT", ""},
	} {
		own := strings.NewReplacer("#", name).Replace
		nodetest.Exec(t, c, own("CREATE TABLE # "+one.definition))
		fixture.ProduceValues(t, s.Kafka, name, one.value, one.value)
		nodetest.Exec(t, c, own(one.removal))
		fixture.WantOutcomes(t, c, own("ALTER TABLE # SET (format = 'avro')"), one.want, own("SELECT count(*) FROM #"), "0")
	}
}

func TestAGrantOpensNoRejectedOrAbortedRecord(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER early; CREATE USER late; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO early")
	kinds := map[string]string{"table": " (id int PRIMARY KEY)", "stream": " (id int) WITH (append_only)"}
	abort := func(topic string) {
		fixture.ProduceTo(t, s, topic, func(p *kgo.Client) {
			fixture.MustSucceed(t, p.BeginTransaction())
			fixture.Send(t, p, &kgo.Record{Topic: topic, Value: []byte(`{"id": 2}`)})
			fixture.MustSucceed(t, p.EndTransaction(t.Context(), kgo.TryAbort))
		})
	}
	for kind, definition := range kinds {
		for _, name := range []string{"rejected", "aborted", "later"} {
			nodetest.Exec(t, admin, "CREATE TABLE "+name+kind+definition, "INSERT INTO "+name+kind+" VALUES (1)")
		}
		fixture.ProduceValues(t, s.Kafka, "rejected"+kind, `{"id": "classified"}`)
		abort("aborted" + kind)
	}
	nodetest.Exec(t, admin, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO late")
	for kind := range kinds {
		abort("later" + kind)
	}
	nodetest.Exec(t, admin, "ALTER USER early PASSWORD 'secret'; ALTER USER late PASSWORD 'secret'")
	for kind := range kinds {
		for name, isOpen := range map[string]bool{"rejected": false, "aborted": false, "later": true} {
			wantStatus := map[bool]int{true: http.StatusForbidden, false: http.StatusOK}[name == "rejected"]
			if status, answer := fixture.Request(t, s, "early", "GET", "/v1/topics/"+name+kind+"/records", ""); status != wantStatus {
				t.Errorf("early reads %s: %d %s", name+kind, status, answer)
			}
			wantTopic(t, s, "late", name+kind, isOpen)
		}
		fixture.WantOutcomes(t, fixture.ConnectAs(t, s, "late"), "TABLE rejected"+kind+"__rejected", "42501", "SELECT count(*) FROM later"+kind+"__rejected", "42501")
	}
}

func TestAGrantOpensNoEarlierFieldWithoutAColumn(t *testing.T) {
	s := nodetest.Start(t)
	admin := s.Connect(t)
	nodetest.Exec(t, admin, "CREATE USER early; CREATE USER late; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO early", "CREATE TYPE place AS (city text)")
	const columns = "id int, name text, home place, twice int GENERATED ALWAYS AS (2 * id) STORED"
	kinds := map[string]string{
		"table":   "(" + columns + ", PRIMARY KEY (id))",
		"keyless": "(" + columns + ")",
		"stream":  "(" + columns + ") WITH (append_only)",
		"keyed":   "(" + columns + ") WITH (append_only, key = 'id')",
	}
	records := map[string]struct {
		value  string
		isOpen bool
	}{
		"whole":     {`{"id": 2, "Name": "Ann", "home": {"city": "Oslo"}, "password": null}`, true},
		"enveloped": {`{"op": "c", "before": null, "after": {"id": 2, "name": "Ann"}, "source": {"db": "shop"}}`, true},
		"wider":     {`{"id": 2, "name": "Ann", "password": "classified"}`, false},
		"nested":    {`{"id": 2, "home": {"city": "Oslo", "street": "classified"}}`, false},
		"inner":     {`{"op": "c", "after": {"id": 2, "password": "classified"}}`, false},
	}
	for kind, definition := range kinds {
		for name, r := range records {
			nodetest.Exec(t, admin, "CREATE TABLE "+name+kind+definition, "INSERT INTO "+name+kind+" VALUES (1, 'Bob', ROW('Lima'))")
			fixture.ProduceValues(t, s.Kafka, name+kind, r.value)
			nodetest.Expect(t, admin, "SELECT count(*) FROM "+name+kind, "2")
		}
	}
	nodetest.Exec(t, admin, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO late", "ALTER USER early PASSWORD 'secret'; ALTER USER late PASSWORD 'secret'")
	for kind := range kinds {
		if got := consumeUntilRefused(t, s, "early", "wider"+kind, 2); got != 1 {
			t.Errorf("a role that was granted earlier gets %d records of wider%s, want that of SQL", got, kind)
		}
		for name, r := range records {
			wantTopic(t, s, "late", name+kind, r.isOpen)
		}
	}
}

func TestReprocessingQuotesNoRowOfAnotherRolesView(t *testing.T) {
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE ROLE bob; CREATE TABLE s (k int) WITH (append_only); ALTER TABLE s OWNER TO bob",
		"CREATE TABLE private (k int PRIMARY KEY, x text); INSERT INTO private VALUES (2, 'classified')",
		"CREATE MATERIALIZED VIEW m AS SELECT (x || left(s.k::text, 0))::int FROM s JOIN private USING (k)", "INSERT INTO s VALUES (2)")
	for role, isQuoted := range map[string]bool{"bob": false, "NONE": true} {
		nodetest.Exec(t, c, "SET ROLE "+role)
		_, err := c.Exec(t.Context(), "SELECT reprocess('s')")
		if text := fmt.Sprintf("%+v", err); !strings.Contains(text, "22P02") || strings.Contains(text, "classified") != isQuoted {
			t.Errorf("%s gets %s", role, text)
		}
	}
}
