package streams_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/miracledb/miracledb/server/node/nodetest"
	"github.com/miracledb/miracledb/server/node/tests/fixture"
)

func TestADefinitionKeepsItsSessionsSettingsOrIsRefused(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "SET TimeZone = 'Asia/Tokyo'", "CREATE TABLE t (id int PRIMARY KEY, at timestamptz CHECK (extract(hour FROM at) BETWEEN 9 AND 17), span interval)")
	fixture.ProduceValues(t, s.Kafka, "t", `{"id": 1, "at": "2026-01-02T10:00:00+09:00"}`, `{"id": 2, "at": "2026-01-02T23:00:00+09:00"}`)
	nodetest.Expect(t, c, "SELECT id FROM t", "1")

	nodetest.Refused(t, c, "CREATE UNIQUE INDEX ON t ((at::date))", "42P17")
	nodetest.Refused(t, c, "CREATE UNIQUE INDEX ON t (span) WHERE at::date = '2026-01-02'", "42P17")
	nodetest.Exec(t, c, "CREATE INDEX ON t ((at::date))", "CREATE UNIQUE INDEX ON t (((at AT TIME ZONE 'Asia/Tokyo')::date), (id::text))", "SET IntervalStyle = iso_8601")
	nodetest.Refused(t, c, "CREATE MATERIALIZED VIEW v AS SELECT id FROM t WHERE span::text = 'P1D'", "0A000")
	nodetest.Exec(t, c, "CREATE MATERIALIZED VIEW v AS SELECT id::text, span FROM t")
}

func TestADeclarationReadsAllKeysOfItsTopicInOneFormat(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	if _, err := s.Database().CreateTopic(t.Context(), "k", 1, nil); err != nil {
		t.Fatal(err)
	}
	const spells1234 = 825373492
	producer := fixture.NewProducer(t, s.Kafka)
	for _, id := range []uint32{1234, spells1234} {
		fixture.Send(t, producer, &kgo.Record{Topic: "k", Key: binary.BigEndian.AppendUint32(nil, id), Value: []byte(`{"v": "a"}`)})
	}
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE k (id int PRIMARY KEY, v text)")
	nodetest.Expect(t, c, "SELECT id FROM k ORDER BY id", "1234\n825373492")
}

func TestADomainJudgesRecordsByItsOwnSession(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "SET TimeZone = 'Asia/Tokyo'", "CREATE DOMAIN working AS timestamptz NOT NULL CHECK (extract(hour FROM value) BETWEEN 9 AND 17)",
		"SET TimeZone = 'UTC'", "CREATE TABLE t (id int PRIMARY KEY, at working)", "ALTER DOMAIN working ADD CHECK (extract(hour FROM value) < 3)")
	fixture.ProduceValues(t, s.Kafka, "t", `{"id": 1, "at": "2026-01-02T10:00:00+09:00"}`, `{"id": 2, "at": "2026-01-02T23:00:00+09:00"}`,
		`{"id": 3, "at": "2026-01-02T16:00:00+09:00"}`, `{"id": 4}`)
	nodetest.Expect(t, c, "SELECT id FROM t", "1")
}

func TestAReplacementReadsLiteralsAsItsViewDid(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	const query = " AS SELECT count(*) FILTER (WHERE at >= '2026-01-01') n, '01/02/2026'::date d"
	const tokyo, utc = "SET TimeZone = 'Asia/Tokyo'; SET DateStyle = 'ISO, DMY'", "RESET ALL"
	nodetest.Exec(t, c, "CREATE TABLE t (at timestamptz)", "INSERT INTO t VALUES ('2026-01-01 05:00+09'), ('2026-01-02 05:00+09')",
		"CREATE MATERIALIZED VIEW west"+query+" FROM t", "CREATE MATERIALIZED VIEW named WITH (time_zone = 'Asia/Tokyo', date_order = 'dmy')"+query+" FROM t",
		tokyo, "CREATE MATERIALIZED VIEW east"+query+" FROM t", "CREATE OR REPLACE MATERIALIZED VIEW west"+query+", max(at) FROM t",
		"CREATE MATERIALIZED VIEW anywhere AS SELECT at FROM t WHERE at > '2026-01-01 00:00+09'",
		utc, "CREATE OR REPLACE MATERIALIZED VIEW east"+query+", max(at) FROM t")
	for view, want := range map[string]string{"east": "2|2026-02-01", "named": "2|2026-02-01", "west": "1|2026-01-02"} {
		nodetest.Expect(t, c, "SELECT n, d FROM "+view, want)
	}
	nodetest.Expect(t, c, "SELECT reloptions IS NULL FROM pg_class WHERE relname = 'anywhere'", "t")
	nodetest.Exec(t, c, "CREATE OR REPLACE MATERIALIZED VIEW east WITH (time_zone = DEFAULT)"+query+", max(at) FROM t")
	nodetest.Expect(t, c, "SELECT n, d FROM east", "1|2026-02-01")
}

func TestNewRoutinesAndViewsRefuseGoSyntax(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE t (pattern text)", `CREATE VIEW plain AS SELECT 'é' ~ pattern m FROM t`, `CREATE MATERIALIZED VIEW kept AS SELECT 'é' ~ pattern FROM t`,
		"CREATE MATERIALIZED VIEW above AS TABLE plain", "CREATE FUNCTION inlined(p text) RETURNS bool IMMUTABLE RETURN 'é' ~ p",
		"CREATE FUNCTION matches(p text) RETURNS bool LANGUAGE plpgsql AS $$BEGIN RETURN 'é' ~ p; END$$",
		"CREATE FUNCTION dynamic(p text, OUT m bool) LANGUAGE plpgsql AS $$BEGIN EXECUTE format('SELECT ''é'' ~ %L', p) INTO m; END$$",
		`INSERT INTO t VALUES ('^\w{1,255}$')`)
	queries := []string{"TABLE plain", "TABLE kept", "TABLE above", "SELECT inlined(pattern) FROM t", "SELECT matches(pattern) FROM t", "SELECT dynamic(pattern) FROM t"}
	for _, query := range queries {
		nodetest.Expect(t, c, query, "t")
	}
	nodetest.Exec(t, c, `UPDATE t SET pattern = '^\w{1,256}$'`)
	for _, query := range append(queries, `DO $x$BEGIN PERFORM 'é' ~ '^\w{1,256}$'; END$x$`) {
		if _, err := nodetest.TextErr(t.Context(), c, query); err == nil || !strings.Contains(err.Error(), "invalid regular expression") {
			t.Errorf("%s: %v", query, err)
		}
	}
}

func TestWhatCannotBeObeyedIsRefused(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t).Connect(t)
	nodetest.Refused(t, c, "SET quote_all_identifiers = on", "0A000")
	nodetest.Refused(t, c, "CREATE DATABASE d LC_CTYPE 'tr_TR.UTF-8'", "0A000")
	nodetest.Exec(t, c, "SET quote_all_identifiers = false", "CREATE DATABASE d LC_CTYPE 'de_DE.UTF-8'")
}

func TestAnAppendIsTheInsertOfItsRole(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE USER tok SUPERUSER PASSWORD 'secret'; ALTER ROLE tok SET TimeZone = 'Asia/Tokyo'; ALTER ROLE tok SET DateStyle = 'ISO, DMY'",
		"CREATE TABLE t (id int PRIMARY KEY, at timestamptz, d date, ds date[])", "CREATE TABLE s (id int, local timestamp DEFAULT now()) WITH (append_only)",
		"CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, v int)", "CREATE TABLE days (d date PRIMARY KEY)",
		"SET TimeZone = 'Asia/Tokyo'", "CREATE TABLE checked (at timestamptz CHECK (extract(hour FROM at) BETWEEN 9 AND 17))", "RESET TimeZone")
	for _, one := range []struct {
		user, record string
		status       int
		part         string
	}{
		{"tok", `"topic": "t", "value": {"id": 1, "at": "2026-01-01 10:00", "d": "01/02/2026"}`, 200, ""},
		{"tok", `"topic": "t", "value": {"id": 2, "at": "2026-01-01T10:00:00", "d": "13/02/2026", "ds": ["01/02/2026"]}`, 200, ""},
		{"tok", `"topic": "t", "value": {"id": 3, "d": "02/13/2026"}`, 400, ""},
		{"", `"topic": "t", "value": {"id": 4, "at": "2026-01-01 10:00", "d": "01/02/2026"}`, 200, ""},
		{"tok", `"topic": "s", "value": {"id": 1}, "timestamp": "2026-01-01T00:00:00Z"`, 200, ""},
		{"tok", `"topic": "days", "key": "01/02/2026", "value": {}`, 200, ""},
		{"", `"topic": "numbered", "value": {"id": 5, "v": 1}`, 400, "428C9"},
		{"", `"topic": "numbered", "key": "5", "value": {"v": 1}`, 400, "428C9"},
		{"", `"topic": "numbered", "value": {"v": 2}`, 200, ""},
		{"", `"topic": "checked", "value": {"at": "2026-01-01T10:00:00+09:00"}`, 400, "23514"},
		{"tok", `"topic": "checked", "value": {"at": "2026-01-01T10:00:00+09:00"}`, 200, ""},
	} {
		fixture.WantAnswer(t, s, one.user, "POST /v1/append", `{"records": [{`+one.record+`}]}`, one.status, one.part)
	}
	nodetest.Expect(t, c, "SELECT id, at, d, coalesce(ds, '{}') FROM t ORDER BY id",
		"1|2026-01-01 01:00:00+00|2026-02-01|{}\n2|2026-01-01 01:00:00+00|2026-02-13|{2026-02-01}\n4|2026-01-01 10:00:00+00|2026-01-02|{}")
	nodetest.Expect(t, c, "SELECT local, d, numbered.* FROM s, days, numbered", "2026-01-01 09:00:00|2026-02-01|1|2")
}

func TestNoRecordFollowsTheCreationOfItsTrigger(t *testing.T) {
	t.Parallel()
	s := nodetest.Start(t)
	c := s.Connect(t)
	nodetest.Exec(t, c, "CREATE TABLE q (v int) WITH (append_only); CREATE TABLE marker (i int) WITH (append_only)",
		"CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no'; END$$")
	ctx, stop := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	defer producing.Wait()
	defer stop()
	for range 4 {
		producer := fixture.NewProducer(t, s.Kafka, kgo.ProducerLinger(0), kgo.DisableIdempotentWrite())
		producing.Go(func() {
			for ctx.Err() == nil {
				_ = producer.ProduceSync(ctx, &kgo.Record{Topic: "q", Value: []byte(`{"v": -1}`)}) // A trigger refuses it.
			}
		})
	}
	for i := range 10 {
		after := fmt.Sprintf("FROM q WHERE _position > (SELECT _position FROM marker WHERE i = %d)", i)
		nodetest.Exec(t, c, fmt.Sprintf("CREATE TRIGGER x BEFORE INSERT ON q FOR EACH ROW EXECUTE FUNCTION refuse(); INSERT INTO marker VALUES (%d)", i))
		nodetest.Expect(t, c, "SELECT count(*) "+after, "0")
		nodetest.Exec(t, c, "DROP TRIGGER x ON q")
		nodetest.Eventually(t, c, "SELECT count(*) > 0 "+after, "t")
	}
}
