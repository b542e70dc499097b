package streams_test

import (
	"encoding/binary"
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
