package upgrade_test

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
	"github.com/miracledb/miracledb/views/catalog"
)

// Release f0cf5dfe8736 has written this directory. The stream r had CHECK (n > 0) and the default 'C' at token 1/5. It then got the records 1
// (rejected) and 2, lost the check and got the default 'K', and got 3 and 4; a disabled publication waits for all that. The key ann of carts is at 0/0,
// 0/1 and 2/0. Schema 1 is: message Order { map<string, string> tags = 1; message Paid { int32 amount = 1; } }.
func TestTokensKeysAndSchemasOfARelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fixture.Unpack(t, "testdata/changes-f0cf5dfe8736.tar.gz", dir)
	s := nodetest.StartOn(t, dir)
	c := s.Connect(t)
	post := func(path, body, want string) {
		t.Helper()
		resp, err := http.Post("http://"+s.HTTP+path, "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		if b, _ := io.ReadAll(resp.Body); !strings.Contains(string(b), want) {
			t.Errorf("%s %s: %s, want %s", path, body, b, want)
		}
	}
	nodetest.Exec(t, c, "SET miracledb.read = latest", "INSERT INTO r VALUES (5, 5)")
	resp, err := http.Get("http://" + s.HTTP + "/v1/subscribe?relation=r&from=1/5")
	if err != nil {
		t.Fatal(err)
	}
	var sent []string
	for lines := bufio.NewScanner(resp.Body); lines.Scan() && len(sent) < 4; {
		if _, rest, ok := strings.Cut(lines.Text(), `"after":`); ok {
			sent = append(sent, rest[:strings.Index(rest, "}")+1])
		}
	}
	_ = resp.Body.Close()
	const rows = `{"id":2,"n":1,"unit":"C"}` + "\n" + `{"id":3,"n":-1,"unit":"K"}` + "\n" + `{"id":4,"n":4,"unit":"K"}` + "\n" + `{"id":5,"n":5,"unit":"K"}`
	if got := strings.Join(sent, "\n"); got != rows {
		t.Errorf("a subscriber gets\n%s", got)
	}
	if options := s.Catalog.Current().In(catalog.DatabaseID).Publication("paused").Options; options["copy_data"] != "false" {
		t.Errorf("the publication has the options %v", options)
	}
	nodetest.Exec(t, c, "ALTER PUBLICATION paused SET (enabled)")
	nodetest.Eventually(t, c, `SELECT _value FROM "out" ORDER BY _offset`, rows)
	nodetest.Exec(t, c, "ALTER PUBLICATION paused SET (topic = 'later')")
	nodetest.Eventually(t, c, "SELECT state FROM miracledb_publications", "streaming")
	nodetest.Expect(t, c, "SELECT count(*) FROM later", "0") // it has never copied the stream's history
	s.Stop(t)
	s = nodetest.StartOn(t, dir) // the old rows and the new one are in one segment now
	c = s.Connect(t)
	nodetest.Exec(t, c, "SET miracledb.read = latest", "ALTER TABLE r ADD late int DEFAULT 7")
	nodetest.Expect(t, c, "SELECT id, unit, late FROM changes('r', since => '1/6', follow => false)", "3|K|7\n4|K|7\n5|K|7")
	nodetest.Expect(t, c, "SELECT id FROM changes('r', snapshot => true, follow => false)", "2\n3\n4\n5")
	nodetest.Expect(t, c, "SELECT id FROM changes('t', since => '1/5', follow => false)", "1")

	const expecting = `{"records":[{"topic":"carts","key":"ann"}],"expect":[{"topic":"carts","key":"ann",%s}]}`
	post("/v1/append", fmt.Sprintf(expecting, `"last_offset":1`), `"status":409`)
	post("/v1/append", fmt.Sprintf(expecting, `"last_offset":0`), "name the partition")
	post("/v1/append", fmt.Sprintf(expecting, `"last_offset":0,"partition":2`), `"partition":2,"offset":1`)

	// Under id 1 the indexes 0, 1 go on naming Paid. Registered again, the same text counts as Java does.
	const order = `{"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message Order { map<string, string> tags = 1; message Paid { int32 amount = 1; } }"}`
	post("/registry/subjects/money-value", order, "Schema not found")
	post("/registry/subjects/money-value/versions", order, `"id":2`)
	post("/v1/append", `{"records":[{"topic":"money","value_base64":"AAAAAAEEAAIIMw=="},{"topic":"money","value_base64":"AAAAAAIEAAAINA=="}]}`, "position")
	nodetest.Expect(t, c, "SELECT amount FROM money ORDER BY 1", "50\n51\n52")
}

// A stream's rows do not expire before a publication has sent them.
func TestPublicationOutlastsRetention(t *testing.T) {
	t.Parallel()
	now := clock.NewManual(fixture.NextHour())
	_, c := fixture.StartAt(t, t.TempDir(), now)
	nodetest.Exec(t, c, "CREATE TABLE s (n int) WITH (append_only, retention = '1 minute')", "INSERT INTO s VALUES (1)", "SET miracledb.read = latest", "TABLE s",
		"CREATE PUBLICATION p FOR TABLE s WITH (topic = 'out', enabled = false, copy_data = false)")
	now.Advance(10 * time.Minute) // Rows that arrive close together expire together.
	nodetest.Exec(t, c, "INSERT INTO s VALUES (2)", "TABLE s")
	now.Advance(time.Hour)
	nodetest.Eventually(t, c, "TABLE s", "2")
	nodetest.Exec(t, c, "ALTER PUBLICATION p SET (enabled)")
	nodetest.Eventually(t, c, `SELECT _value FROM "out"`, `{"n":2}`)
	now.Advance(time.Second)
	nodetest.Eventually(t, c, "TABLE s", "")
}
