package events_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/backup"
	"github.com/miracledb/miracledb/server/node"
	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

// In each relation, a record could be taken for that of another key. In the steps, <k> is a key, <other> the other key, and <name> the person.
var confusable = []struct {
	columns string
	// steps are SQL, or a record as "key => value". Each runs for both keys, except ALTER.
	steps []string
	erase string
}{
	{`(id int PRIMARY KEY, "ID" int, name text)`, []string{`INSERT INTO <t> VALUES (<k>, <other>, '<name>')`, ` => {"id": <k>, "ID": <other>, "name": "<name>"}`,
		`<k> => {"ID": <other>, "name": "<name>"}`, `<k> => {"ID": "x", "name": "<name>"}`}, "1"},
	{`(id int PRIMARY KEY, op text, before jsonb, after jsonb, name text)`, []string{`INSERT INTO <t> VALUES (<k>, 'c', NULL, '{"id": <other>}', '<name>')`,
		` => {"id": <k>, "op": "c", "before": null, "after": {"id": <other>}, "name": "<name>"}`}, "1"},
	{`(id int, schema jsonb, payload jsonb) WITH (append_only, key = 'id')`, []string{`<k> => {"schema": null, "payload": {"id": <other>, "name": "<name>"}}`}, "1"},
	{`(line text, id text) WITH (append_only, key = 'id', format = 'text')`, []string{`<k> => <name>`, `<k> => <other>`}, "1"},
	{`(id int PRIMARY KEY DEFAULT 1, name text)`, []string{`INSERT INTO <t> VALUES (<k>, '<name>')`, `<k> => {"name": "<name>"}`}, "1"},
	{`(id text, name text) WITH (append_only, key = 'id')`, []string{`<k> => {"name": "<name>"}`, `"<k>" => {"name": "<name>"}`, `{"id": "<k>"} => {"name": "<name>"}`,
		`Struct{id=<k>} => {"name": "<name>"}`, `INSERT INTO <t> VALUES ('"1"')`}, "1"},
	{`(id text PRIMARY KEY, name text)`, []string{`<k> => {"id": "3", "name": "<name>"}`, `3 => {"id": "<k>", "name": "<name>"}`}, "1"},
	{`(a int, b int, n int, name text, PRIMARY KEY (a, b))`, []string{`{"a": 1, "b": <k>} => {"a": 1, "name": "<name>"}`, `{"a": 1, "b": <k>} => {"n": "<name>"}`}, "{1,1}"},
	{`(id jsonb PRIMARY KEY, name text) WITH (json_strings = 'parse')`, []string{`INSERT INTO <t> VALUES ((ARRAY['"2"', '2'])[<k>]::jsonb, '<name>')`}, `"2"`},
	{`(id digit PRIMARY KEY, name text)`, []string{`ALTER TYPE digit ADD VALUE '1'`, `ALTER TYPE digit ADD VALUE '2'`, ` => {"id": "<k>", "name": "<name>"}`,
		`ALTER TYPE digit RENAME VALUE '1' TO 'one'`, `ALTER TYPE digit RENAME VALUE '2' TO '1'`}, "one"},
	{`(id int PRIMARY KEY, n int, name text)`, []string{` => {"schema": null, "payload": {"name": "<name>", "x": {"id": <other>}, "id": <k>, "n": "x"}}`,
		`ALTER TABLE <t> RENAME id TO was`, `ALTER TABLE <t> RENAME n TO id`, `INSERT INTO <t> VALUES (<k>, <other>, '<name>')`}, "1"},
}

func TestPurgeReadsRecordsAsTheApplierDid(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	p := fixture.NewProducer(t, s.Kafka)
	nodetest.Exec(t, c, "CREATE TYPE digit AS ENUM ()", "SET miracledb.read = latest")
	var id string
	for n, one := range confusable {
		name := fmt.Sprint("t", n)
		nodetest.Exec(t, c, "CREATE TABLE "+name+" "+one.columns)
		for _, step := range one.steps {
			for k, person := range []string{erased, kept} {
				text := strings.NewReplacer("<t>", name, "<k>", fmt.Sprint(k+1), "<other>", fmt.Sprint(2-k), "<name>", person).Replace(step)
				if key, value, produced := strings.Cut(text, " => "); produced {
					fixture.Send(t, p, &kgo.Record{Topic: name, Key: append([]byte(nil), key...), Value: []byte(value)})
				} else if k == 0 || !strings.HasPrefix(text, "ALTER") {
					nodetest.Exec(t, c, text)
				}
			}
		}
		ofKept := fmt.Sprintf("SELECT r FROM (SELECT t::text FROM %s t UNION ALL SELECT t::text FROM %[1]s__rejected t) x (r) WHERE r LIKE '%%%s%%' ORDER BY 1", name, kept)
		before := nodetest.Text(t, c, ofKept)
		id = nodetest.Text(t, c, "SELECT erase_key('"+name+"', '"+one.erase+"')")
		nodetest.Expect(t, c, ofKept, before)
	}
	awaitErasure(t, c, id)
	s.CheckReplay(t)
	if s.Stop(t); filesWith(t, s.Data, erased) != nil {
		t.Errorf("the erased person is in %v", filesWith(t, s.Data, erased))
	}
}

// A Kafka transaction is read by the definition at its commit.
func TestPurgeOfKafkaTransactions(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE p (a int PRIMARY KEY, b int, name text)")
	p := fixture.NewProducer(t, s.Kafka, kgo.TransactionalID("t"))
	for _, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		fixture.MustSucceed(t, p.BeginTransaction())
		fixture.Send(t, p, &kgo.Record{Topic: "p", Value: []byte(`{"a": 2, "b": 1, "name": "` + erased + `"}`)}, &kgo.Record{Topic: "p", Value: []byte(`{"a": 1, "b": 2}`)})
		if end == kgo.TryCommit {
			nodetest.Exec(t, c, "ALTER TABLE p RENAME a TO x; ALTER TABLE p RENAME b TO a; ALTER TABLE p RENAME x TO b")
		}
		fixture.MustSucceed(t, p.EndTransaction(t.Context(), end))
	}
	awaitErasure(t, c, nodetest.Text(t, c, "SELECT erase_key('p', 1)"))
	nodetest.Expect(t, c, "SELECT b, a FROM p", "2|1")
	if s.Stop(t); filesWith(t, s.Data, erased) != nil {
		t.Errorf("the erased person is in %v", filesWith(t, s.Data, erased))
	}
}

func TestDeclarationSkipsErasedRecords(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	repo := fixture.NewRepo(t)
	fixture.BackUp(t, s, repo) // the purge now waits for the next backup
	nodetest.Exec(t, c, "INSERT INTO e VALUES ('a', 'gone'), ('b', 'other')", "SELECT erase_key('e', 'a')", "INSERT INTO e VALUES ('a', 'again')",
		"ALTER TABLE e SET (keep_topic)", "DROP TABLE e", "CREATE TABLE e (id text) WITH (append_only)")
	fixture.BackUp(t, s, repo)
	const all = "SELECT string_agg(id, ' ' ORDER BY id), (SELECT count(*) FROM e__rejected) FROM e"
	nodetest.Expect(t, c, all, "again other|0")
	nodetest.Expect(t, c, "SELECT erasures('e')->0->'rows'", "1")
	nodetest.Expect(t, nodetest.StartOn(t, fixture.MustRestore(t, repo, time.Time{})).Connect(t), all, "again other|0")
}

func TestRestoreBeforeTheDeclaration(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	repo := fixture.NewRepo(t)
	nodetest.Exec(t, c, "CREATE TABLE p (id int PRIMARY KEY, owner int) WITH (keep_topic)", "INSERT INTO p VALUES (1, 2), (2, 1)")
	byID := time.Now()
	nodetest.Exec(t, c, "DROP TABLE p")
	raw := time.Now()
	const byOwner = "CREATE TABLE p (owner int PRIMARY KEY, id int) WITH (key_format = 'none')"
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, byOwner, "SELECT erase_key('p', 1)")
	nodetest.Expect(t, c, `SELECT erasures('p')->0->'unreached' @> '[{"kind": "topic before its table"}]'`, "t")
	fixture.BackUp(t, s, repo)

	nodetest.Expect(t, restoreWithErasedRows(t, repo, byID, c, "p").Connect(t), "SELECT owner FROM p WHERE id = 1", "2")
	restored := restoreWithErasedRows(t, repo, raw, c, "p")
	nodetest.Exec(t, restored.Connect(t), byOwner, "UPDATE p SET id = 7 WHERE owner = 1")
	restored.Stop(t)
	nodetest.Expect(t, nodetest.StartOn(t, restored.Data).Connect(t), "SELECT id FROM p WHERE owner = 1", "7")
}

// restoreWithErasedRows wants a restored copy to refuse its start, and starts one that leaves out the erasures of some tables.
func restoreWithErasedRows(t *testing.T, repo backup.Store, at time.Time, original *pgx.Conn, tables ...string) *nodetest.Server {
	t.Helper()
	free := node.Address{HostPort: "127.0.0.1:0", Asked: true}
	n, err := node.Open(node.Config{Data: fixture.MustRestore(t, repo, at), PG: free, HTTP: free, Kafka: free}, slog.New(slog.DiscardHandler))
	fixture.MustSucceed(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	if err := errors.Join(n.Run(ctx), n.Close()); err == nil || !strings.Contains(err.Error(), "brings erased rows back") {
		t.Errorf("the copy ends with %v", err)
	}
	o := backup.RestoreOptions{Store: repo, Data: filepath.Join(t.TempDir(), "copy"), Target: backup.Target{Time: at}}
	for _, table := range tables {
		erasedAt, err := backup.ParseTime(nodetest.Text(t, original, "SELECT erasures('"+table+"')->0->>'time'"))
		fixture.MustSucceed(t, err)
		o.WithoutErasures = append(o.WithoutErasures, erasedAt)
	}
	_, err = node.Restore(t.Context(), o)
	fixture.MustSucceed(t, err)
	return nodetest.StartOn(t, o.Data)
}

func TestErasureAfterKeysGotOtherValues(t *testing.T) {
	t.Parallel()
	s, c := start(t)
	nodetest.Exec(t, c, "CREATE TABLE shifted (k int PRIMARY KEY, name text)", "INSERT INTO shifted VALUES (1, 'Bob'), (2, 'Ann')",
		"CREATE TABLE padded (k text PRIMARY KEY)", "INSERT INTO padded VALUES ('007')", "CREATE TABLE widened (k int PRIMARY KEY)", "INSERT INTO widened VALUES (1)")
	repo, before := fixture.NewRepo(t), time.Now()
	nodetest.Exec(t, c, "ALTER TABLE shifted ALTER k TYPE int8 USING k - 1", "ALTER TABLE padded ALTER k TYPE int USING k::int", "ALTER TABLE widened ALTER k TYPE int8")
	fixture.BackUp(t, s, repo)
	nodetest.Exec(t, c, "SELECT erase_key('shifted', 1), erase_key('padded', 7), erase_key('widened', 1)")
	nodetest.Expect(t, c, "SELECT erasures(r)->0->'unreached'->0->>'kind' FROM unnest('{shifted,padded,widened}'::regclass[]) r", "earlier primary key\nearlier primary key\nbackup")
	fixture.BackUp(t, s, repo)
	nodetest.Expect(t, restoreWithErasedRows(t, repo, before, c, "shifted", "padded").Connect(t), "SELECT name, (SELECT count(*) FROM widened) FROM shifted WHERE k = 1", "Bob|0")
}
